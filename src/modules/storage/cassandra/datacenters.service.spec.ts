import { EventEmitter } from 'node:events';
import type { Host, QueryOptions } from 'cassandra-driver';
import { register } from 'prom-client';
import { cassandraModule } from '../../../../test/harness/cassandra/cassandra-module.js';
import { stub } from '../../../../test/harness/stub.js';
import { LoadSheddingService } from '../load-shedding/load-shedding.service.js';
import { ClusterConnectionService } from './connection/cluster-connection.service.js';
import { DatacentersService } from './datacenters.service.js';
import { FailoverService } from './failover.service.js';
import { statementsFor } from './statements.js';

// These tests show that the coordinators are connected to the other parts. `coordinators.spec.ts` tests their
// decisions.

const HOSTS = ['slow', 'quick'].map((address) => stub<Host>({ address, datacenter: 'eqiad' }));
const WRITE = { statement: statementsFor('kask.values').set, key: 'key', values: [], timestamp: 1 };

let asked: string[];
let datacenters: DatacentersService;

async function start({ hasFreeSlot }: { hasFreeSlot: boolean }): Promise<void> {
  asked = [];
  const client = Object.assign(new EventEmitter(), {
    hosts: { values: () => HOSTS },
    isMember: () => true,
    execute: (_cql: string, _values: unknown[], { host }: QueryOptions) => {
      asked.push(host!.address);
      const result = { first: () => undefined };
      return new Promise((resolve) => setTimeout(resolve, host!.address === 'slow' ? 400 : 5, result));
    },
  });
  const module = await cassandraModule()
    .overrideProvider(ClusterConnectionService)
    .useValue({ client, clientFor: () => Promise.resolve(client), isConnectedTo: () => true })
    .overrideProvider(FailoverService)
    .useValue({})
    .overrideProvider(LoadSheddingService)
    .useValue({ hasFreeSlot })
    .compile();
  datacenters = module.get(DatacentersService);
  jest.useFakeTimers();
}

afterEach(() => jest.useRealTimers());

it.each([
  { hasFreeSlot: true, nodes: ['slow', 'quick'] },
  { hasFreeSlot: false, nodes: ['slow'] },
])('hedges beside a slow node only while the concurrency limit has room: %j', async (limit) => {
  await start(limit);
  const written = datacenters.execute('eqiad', WRITE, performance.now() + 2_000);
  await jest.advanceTimersByTimeAsync(400);
  await written;
  expect(asked).toEqual(limit.nodes);
  expect(await register.getSingleMetricAsString('kask_cassandra_hedges_total')).toContain(
    `{operation="set"} ${limit.nodes.length - 1}`,
  );
});
