import type { Fault } from './faults.js';
import type { Schedule } from './schedule.js';
import { ScrapedKask } from './scraped-kask.js';
import type { ServiceOptions } from './service.js';
import { simulate } from './simulation.js';

/** The interval between two scrapes of a process. */
export const SCRAPE_SECONDS = 30;
/** The number of scrape intervals over which `prolong` averages the growth of a series. */
const TREND_SCRAPES = 3;

/** A series with one value for each scrape. A value is missing while its process is down. */
export interface Series {
  readonly datacenter: string;
  /** The name and the labels, such as `up{instance="kask-eqiad-1"}`. */
  readonly name: string;
  readonly values: (number | undefined)[];
}

/**
 * Returns what Prometheus scrapes during a schedule. A process is depooled while its users are sent
 * elsewhere.
 */
export async function record(schedule: Schedule): Promise<Series[]> {
  const all = new Map<string, Series>();
  class Target extends ScrapedKask {
    constructor(options: ServiceOptions) {
      super(options);
      const { clock, endpoint } = options;
      const { datacenter, actor } = endpoint;
      // A process that replaces another one has the same address.
      const number = ((Number(/\d+$/.exec(endpoint.name)![0]) - 1) % schedule.processes) + 1;
      const scrape = async (): Promise<void> => {
        const index = Math.round(clock.now / 1_000 / SCRAPE_SECONDS);
        const pooled = Number(
          !schedule.faults.some((fault) => depools(fault, datacenter, clock.now / 1_000)),
        );
        const text = `up 1\nkask_pooled ${pooled}\n${await this.registry.metrics()}`;
        for (const [, metric, labels, value] of text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)) {
          const name = `${metric}{instance="kask-${datacenter}-${number}"${labels ? `,${labels}` : ''}}`;
          if (!all.has(name)) all.set(name, { datacenter, name, values: [] });
          all.get(name)!.values[index] = Number(value);
        }
      };
      const intervalMs = SCRAPE_SECONDS * 1_000;
      clock.after(intervalMs - (clock.now % intervalMs), actor, () => {
        void scrape();
        clock.every(intervalMs, actor, () => void scrape());
      });
    }
  }
  await simulate(schedule, Target);
  return [...all.values()].map((series) => ({
    ...series,
    values: Array.from(
      series.values,
      (value, i) => value ?? (i > 0 && series.name.startsWith('up{') ? 0 : undefined),
    ),
  }));
}

/**
 * Inserts `by` seconds before the time `at`, in which the series continues its trend. Hours of an outage
 * would take minutes to simulate. Later values keep the gain until the series falls, as after a restart.
 */
export function prolong(series: Series, { at, by }: { at: number; by: number }): Series {
  const index = at / SCRAPE_SECONDS;
  const before = Array.from({ length: index }, (_, i) => series.values[i]);
  const last = before.at(-1);
  const grows = /_(total|count|bucket|sum)\{|^kask_pending_deletes/.test(series.name);
  const step =
    grows && last ? Math.max(last - (before.at(-1 - TREND_SCRAPES) ?? last), 0) / TREND_SCRAPES : 0;
  const inserted = Array.from({ length: by / SCRAPE_SECONDS }, (_, i) => last && last + (i + 1) * step);
  let gain = inserted.length * step;
  const after = series.values.slice(index).map((value) => {
    if (value === undefined || value < (last ?? 0)) gain = 0;
    return value && value + gain;
  });
  return { ...series, values: [...before, ...inserted, ...after] };
}

function depools({ kind, datacenter, at, lasts }: Fault, own: string, seconds: number): boolean {
  return kind === 'users sent elsewhere' && datacenter === own && seconds >= at && seconds < at + lasts;
}
