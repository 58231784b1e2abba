import { Injectable, type OnApplicationBootstrap, type OnApplicationShutdown } from '@nestjs/common';
import type { types } from 'cassandra-driver';
import { PinoLogger } from 'nestjs-pino';
import { CassandraService } from './cassandra.service.js';

const MEASURE_INTERVAL_MS = 10_000;
const READ_TIMEOUT_MS = 2_000;
/**
 * The longest round trip whose measurement is used. The node reads its clock at an unknown moment of the
 * round trip, so the offset can be wrong by half of this time.
 */
const MAX_ROUND_TRIP_MS = 100;
/** The clock offset, in either direction, above which a warning is logged. */
const WARNING_OFFSET_MS = 100;
/** The clock offset above which an error is logged, because writes may be lost. */
const ERROR_OFFSET_MS = 1_000;
const SELECT_NOW = 'SELECT toUnixTimestamp(now()) AS now FROM system.local';

export type ClockState = 'ok' | 'warning' | 'error';

/**
 * Compares the system clock with the clocks of the nodes, for the log and a metric. Writes of a process that
 * is behind lose against older writes; writes of a process that is ahead win against newer ones.
 *
 * The readiness of a running process does not depend on it: if the clocks of most nodes are wrong, every
 * process sees an offset, and all of them would stop serving although they agree with each other.
 */
@Injectable()
export class ClusterClockService implements OnApplicationBootstrap, OnApplicationShutdown {
  /** How far the system clock is ahead. NaN before the first measurement. */
  offsetSeconds = NaN;
  private state: ClockState = 'ok';
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly cassandra: CassandraService,
    private readonly logger: PinoLogger,
  ) {}

  onApplicationBootstrap(): void {
    void this.measure();
    this.timer = setInterval(() => void this.measure(), MEASURE_INTERVAL_MS).unref();
  }

  onApplicationShutdown(): void {
    clearInterval(this.timer);
  }

  /**
   * Returns how far the system clock is ahead of the median node, in milliseconds; negative if it is behind.
   * Returns undefined if no node answers within `maxRoundTripMs`.
   */
  async readOffset(maxRoundTripMs = MAX_ROUND_TRIP_MS): Promise<number | undefined> {
    const { cassandra } = this;
    const readings = cassandra
      .connectedHosts()
      .map((host) =>
        measureClockOffset((cql) => cassandra.queryNode(host, cql, READ_TIMEOUT_MS), maxRoundTripMs),
      );
    return medianOffset(await Promise.all(readings));
  }

  private async measure(): Promise<void> {
    const offsetMs = await this.readOffset();
    if (offsetMs === undefined) return;
    this.offsetSeconds = offsetMs / 1000;
    if (clockState(offsetMs) === this.state) return;
    this.state = clockState(offsetMs);
    const offset_ms = Math.round(offsetMs);
    const msg = `the clock is ${describeOffset(offsetMs)}`;
    if (this.state === 'ok') this.logger.info({ msg: 'the clock is right again', offset_ms });
    else if (this.state === 'warning') this.logger.warn({ msg, offset_ms });
    else this.logger.error({ msg: `${msg}: writes may be lost`, offset_ms });
  }
}

/**
 * Returns how far the system clock is ahead of that of a node, in milliseconds, or nothing if the node does
 * not answer quickly.
 */
export async function measureClockOffset(
  queryNode: (cql: string) => Promise<types.Row>,
  maxRoundTripMs = MAX_ROUND_TRIP_MS,
): Promise<number | undefined> {
  const sentAt = performance.now();
  const before = Date.now();
  const row = await queryNode(SELECT_NOW).catch(() => undefined);
  const roundTripMs = performance.now() - sentAt;
  if (!row || roundTripMs > maxRoundTripMs) return undefined;
  return before + roundTripMs / 2 - Number(row.get('now'));
}

/**
 * Returns the median, so that one node with a wrong clock does not matter. With an even number of offsets,
 * returns the one of the middle two that is closer to zero.
 */
export function medianOffset(readings: readonly (number | undefined)[]): number | undefined {
  const offsets = readings.filter((offset) => offset !== undefined).sort((a, b) => a - b);
  const middle = (offsets.length - 1) / 2;
  const [a, b] = [offsets[Math.floor(middle)], offsets[Math.ceil(middle)]];
  if (a === undefined || b === undefined) return undefined;
  return Math.abs(a) < Math.abs(b) ? a : b;
}

export function clockState(offsetMs: number): ClockState {
  const ms = Math.abs(offsetMs);
  if (ms <= WARNING_OFFSET_MS) return 'ok';
  return ms <= ERROR_OFFSET_MS ? 'warning' : 'error';
}

export function describeOffset(offsetMs: number): string {
  const ms = Math.round(offsetMs);
  return `${Math.abs(ms)} ms ${ms < 0 ? 'behind' : 'ahead of'} the Cassandra nodes`;
}
