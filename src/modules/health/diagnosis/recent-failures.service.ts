import { Injectable, type OnApplicationBootstrap, type OnApplicationShutdown } from '@nestjs/common';
import { register } from 'prom-client';
import { ServersService } from '../../../http/servers.service.js';
import { type Failures, type Reading, summarizeFailures } from './failures.js';
import { RefusalsFilter } from './refusals.filter.js';

const READ_EVERY_MS = 1_000;
/** Five minutes of readings, which include several attempts of a client that tries once a minute. */
const MAX_READINGS = 300;

/** The kinds of failures, each with the total of the successes that it is compared with. */
const KINDS = {
  handshake_certificate: 'admitted',
  handshake_anonymous: 'admitted',
  handshake_other: 'admitted',
  unidentified: 'admitted',
  anonymous: 'admitted',
  forbidden: 'admitted',
  unknown_key: 'decrypted',
  lost_key: 'decrypted',
  damaged: 'decrypted',
} as const;

export type FailureKind = keyof typeof KINDS;
export type RecentFailures = Partial<Record<FailureKind, Failures>>;
type Totals = Record<FailureKind | (typeof KINDS)[FailureKind] | 'atMs', number>;

/**
 * Keeps a short history of refused clients and failed decryptions, because a counter alone does not show
 * whether a fault goes on. It reads counters on a timer, and so adds no work to a successful request.
 */
@Injectable()
export class RecentFailuresService implements OnApplicationBootstrap, OnApplicationShutdown {
  private readonly history: Totals[] = [];
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly servers: ServersService,
    private readonly refusals: RefusalsFilter,
  ) {}

  async onApplicationBootstrap(): Promise<void> {
    await this.record();
    this.timer = setInterval(() => void this.record(), READ_EVERY_MS).unref();
  }

  onApplicationShutdown(): void {
    clearInterval(this.timer);
  }

  /** Returns the kinds of failures that have not ended. */
  async summarize(): Promise<RecentFailures> {
    const totals = [...this.history, await this.readTotals()];
    const readings = (kind: FailureKind): Reading[] =>
      totals.map((each) => ({ atMs: each.atMs, failed: each[kind], succeeded: each[KINDS[kind]] }));
    const kinds = Object.keys(KINDS) as FailureKind[];
    return Object.fromEntries(kinds.map((kind) => [kind, summarizeFailures(readings(kind))]));
  }

  private async record(): Promise<void> {
    if (this.history.push(await this.readTotals()) > MAX_READINGS) this.history.shift();
  }

  private async readTotals(): Promise<Totals> {
    const [operations, closed, reads, failures] = await Promise.all([
      readCounter('kask_namespace_operations_total', 'result'),
      readCounter('kask_http_connections_closed_total', 'reason'),
      readCounter('kask_encryption_reads_total', 'key'),
      readCounter('kask_encryption_decryption_failures_total', 'reason'),
    ]);
    return {
      atMs: performance.now(),
      // The status of a response proves nothing: a path without a key gets 404 before the guard runs.
      admitted: operations(/./),
      handshake_certificate: closed(/^client_certificate$/) - this.servers.anonymousHandshakes,
      handshake_anonymous: this.servers.anonymousHandshakes,
      handshake_other: closed(/^(tls|handshake_memory)$/),
      ...this.refusals.counts,
      decrypted: reads(/./),
      unknown_key: failures(/^unknown_key$/),
      lost_key: failures(/^lost_key$/),
      damaged: failures(/^damaged$/),
    };
  }
}

/**
 * Returns a function that sums the series of a counter whose label matches a pattern. The sum is 0 if the
 * counter is not registered, as those of encryption without a key file.
 */
async function readCounter(name: string, label: string): Promise<(pattern: RegExp) => number> {
  const { values = [] } = (await register.getSingleMetric(name)?.get()) ?? {};
  return (pattern) =>
    values.reduce((sum, { labels, value }) => (pattern.test(String(labels[label])) ? sum + value : sum), 0);
}
