import { eventually } from '../poll.js';
import type { Service } from '../service/service.js';

/** Returns the text of /metrics. Keeps no connection open, which the metrics would count. */
export async function scrape({ management, origin }: Service): Promise<string> {
  return (await fetch(`${management || origin}/metrics`, { headers: { connection: 'close' } })).text();
}

/** Returns the sum of the series of a metric. */
export async function metric(kask: Service, name: string): Promise<number> {
  const samples = [...(await scrape(kask)).matchAll(new RegExp(`^${name}(?:\\{.*\\})? (.*)$`, 'gm'))];
  if (samples.length === 0) throw new Error(`There is no metric ${name}`);
  return samples.reduce((sum, [, value]) => sum + Number(value), 0);
}

/** Resolves when this number of session requests is in flight. */
export function untilInFlight(kask: Service, requests: number): Promise<void> {
  return eventually(
    async () => expect(await metric(kask, 'kask_http_requests_in_flight')).toBe(requests),
    60_000,
  );
}

/** Returns the requests that the service has counted, such as `{ 'GET 200': 3 }`. */
export async function requestCounts(kask: Service): Promise<Record<string, number>> {
  const samples = (await scrape(kask)).matchAll(/^http_requests_total\{(.*)\} ([1-9]\d*)$/gm);
  return sorted(
    [...samples].map(([, labels = '', count]) => {
      const value = (name: string) => new RegExp(`\\b${name}="(.*?)"`).exec(labels)?.[1] ?? '';
      return [`${value('method').toUpperCase()} ${value('code')}`, Number(count)];
    }),
  );
}

/** Counts a list of requests in the same way. */
export function tally(requests: string[]): Record<string, number> {
  const counts = new Map<string, number>();
  for (const request of requests) counts.set(request, (counts.get(request) ?? 0) + 1);
  return sorted([...counts]);
}

function sorted(entries: [string, number][]): Record<string, number> {
  return Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)));
}
