import { Registry } from 'prom-client';
import { RequestMetrics, requestMetrics } from '../../src/modules/metrics/request.metrics.js';
import type { StorageError } from '../../src/modules/storage/storage-error.js';
import { Kask } from './kask.js';
import { MEDIAWIKI_TIMEOUT_MS } from './schedule.js';
import type { ServiceOptions } from './service.js';

/** The metrics that recordings contain: those of requests, the storage, failover and pending deletes. */
const SCRAPED = [
  'http_requests_total',
  'http_request_duration_seconds',
  'kask_http_requests_in_flight',
  'kask_http_route_requests_total',
  'kask_storage_operations_total',
  'kask_storage_up',
  'kask_cassandra_deprioritizations_total',
  'kask_cassandra_second_reads_total',
  'kask_cassandra_hosts',
  'kask_cassandra_hosts_up',
  'kask_cassandra_nodes_deprioritized',
  'kask_cassandra_failover_state',
  'kask_pending_deletes',
  'kask_pending_deletes_total',
  'kask_pending_deletes_oldest_seconds',
];

/** A simulated process with the real metrics of its requests and its storage. */
export class ScrapedKask extends Kask {
  readonly registry: Registry;

  constructor(options: ServiceOptions) {
    const registry = new Registry();
    super({
      ...options,
      providers: [RequestMetrics, ...requestMetrics],
      metrics: { names: SCRAPED, registry },
    });
    this.registry = registry;
  }

  override get(key: string): Promise<Buffer | undefined> {
    return this.count('GET', super.get(key), (value) => (value ? 200 : 404));
  }

  override renew(key: string): Promise<Buffer | undefined> {
    return this.count('PATCH', super.renew(key), (value) => (value ? 204 : 404));
  }

  override set(key: string, value: Buffer): Promise<void> {
    return this.count('POST', super.set(key, value), () => 201);
  }

  override delete(key: string, isFinal: boolean): Promise<boolean> {
    return this.count('DELETE', super.delete(key, isFinal), (isEverywhere) => (isEverywhere ? 204 : 202));
  }

  /** Records a request in the HTTP metrics, with the status 499 if MediaWiki would have given up on it. */
  private async count<T>(method: string, request: Promise<T>, toStatus: (result: T) => number): Promise<T> {
    const start = performance.now();
    const requests = this.application.get(RequestMetrics);
    requests.beginSessionRequest();
    const status = await request.then(toStatus, (error: StorageError) =>
      error.kind === 'timeout' ? 504 : 503,
    );
    const durationMs = performance.now() - start;
    requests.endSessionRequest(
      { method, code: durationMs < MEDIAWIKI_TIMEOUT_MS ? status : 499 },
      durationMs / 1_000,
    );
    return request;
  }
}
