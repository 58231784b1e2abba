import type { FactoryProvider, Provider } from '@nestjs/common';
import { getToken } from '@willsoto/nestjs-prometheus';
import { Gauge, type Metric, register, Registry } from 'prom-client';
import { RequestMetrics, requestMetrics } from '../../src/modules/metrics/request.metrics.js';
import { cassandraMetrics } from '../../src/modules/storage/cassandra/cassandra.metrics.js';
import { CassandraService } from '../../src/modules/storage/cassandra/cassandra.service.js';
import { PendingDeletesService } from '../../src/modules/storage/cassandra/pending-deletes.service.js';
import type { StorageError } from '../../src/modules/storage/storage-error.js';
import { storageMetrics } from '../../src/modules/storage/storage.metrics.js';
import { Kask } from './kask.js';
import { MEDIAWIKI_TIMEOUT_MS } from './schedule.js';
import type { ServiceOptions } from './service.js';

const PROVIDERS: Provider[] = [...requestMetrics, ...storageMetrics, ...cassandraMetrics];
const GAUGES = [
  'kask_cassandra_hosts',
  'kask_cassandra_hosts_up',
  'kask_cassandra_nodes_deprioritized',
  'kask_cassandra_failover_state',
  'kask_pending_deletes',
  'kask_pending_deletes_oldest_seconds',
];

/** A simulated process with the real metrics of its requests and its storage. */
export class ScrapedKask extends Kask {
  readonly registry: Registry;
  private readonly requests: RequestMetrics;

  constructor(options: ServiceOptions) {
    const registry = new Registry();
    super(options, (name) => create(name, registry));
    this.registry = registry;
    this.requests = new RequestMetrics(
      create('http_requests_total', registry),
      create('http_request_duration_seconds', registry),
      create('kask_http_requests_in_flight', registry),
      create('kask_http_route_requests_total', registry),
    );
    const sources = new Map<unknown, unknown>([
      [CassandraService, this.cassandra],
      [PendingDeletesService, this.pendingDeletes],
    ]);
    for (const name of GAUGES) create(name, registry, sources);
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

  private async count<T>(method: string, request: Promise<T>, statusOf: (result: T) => number): Promise<T> {
    const start = performance.now();
    this.requests.beginSessionRequest();
    const status = await request.then(statusOf, (error: StorageError) =>
      error.kind === 'timeout' ? 504 : 503,
    );
    const durationMs = performance.now() - start;
    this.requests.endSessionRequest(
      { method, code: durationMs < MEDIAWIKI_TIMEOUT_MS ? status : 499 },
      durationMs / 1_000,
    );
    return request;
  }
}

/** Creates a metric as Nest does, but in the registry of one process. */
function create(name: string, registry: Registry, sources?: Map<unknown, unknown>): never {
  const provider = (PROVIDERS as FactoryProvider<Metric>[]).find(({ provide }) => provide === getToken(name));
  const dependencies = provider?.inject?.map((token) => sources?.get(token)) ?? [];
  const metric = (provider?.useFactory(...dependencies) ?? new Gauge({ name, help: name })) as Metric;
  register.removeSingleMetric(name);
  registry.registerMetric(metric);
  return metric as never;
}
