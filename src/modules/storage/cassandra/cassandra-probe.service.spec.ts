import { cassandraModule } from '../../../../test/harness/cassandra/cassandra-module.js';
import { OPCODE } from '../../../../test/harness/cassandra/frames.js';
import * as real from '../../../../test/harness/cassandra/real-driver.js';
import { SimulatedCassandra } from '../../../../test/harness/cassandra/simulated-cassandra.js';
import { eventually } from '../../../../test/harness/poll.js';
import { NamespaceSettings } from '../../../config/sections/namespace-settings.js';
import { Settings } from '../../../config/settings.js';
import { StorageError } from '../storage-error.js';
import { CassandraProbeService } from './cassandra-probe.service.js';
import { CassandraService } from './cassandra.service.js';
import { ClusterClockService } from './cluster-clock.service.js';
import { HARMLESS_DELETE_KEY } from './statements/statements.js';

let cassandra: SimulatedCassandra;
let assertTablesUsable: jest.Mock;
let offsetMs: number | undefined;
let probe: CassandraProbeService;

beforeEach(async () => {
  assertTablesUsable = jest.fn();
  cassandra = Object.assign(new SimulatedCassandra(), { assertTablesUsable });
  offsetMs = undefined;
  const moved = Object.assign(new NamespaceSettings(), { table: 'new', previous: { table: 'old' } });
  const module = await cassandraModule(Object.assign(new Settings(), { namespaces: { moved } }))
    .overrideProvider(CassandraService)
    .useValue(cassandra)
    .overrideProvider(ClusterClockService)
    // The nodes need half a second to answer.
    .useValue({ readOffset: (maxMs = 0) => Promise.resolve(maxMs > 500 ? offsetMs : undefined) })
    .compile();
  probe = module.get(CassandraProbeService);
});

function refuse(table: string, refused: string): void {
  cassandra.beforeEach = ({ row, statement }) => {
    if (row.table === table && statement === refused) throw new StorageError('unavailable', 'refused');
  };
}

it.each(['kask.values', 'kask.new', 'kask.old'])('fails until it can read and write %s', async (table) => {
  for (const statement of ['get', 'deleteLocally']) {
    refuse(table, statement);
    await expect(probe.run()).rejects.toThrow('refused');
  }
  refuse(table, 'delete'); // as while another datacenter is down
  await probe.run();
});

it.each([
  ['unavailable', 'the table is missing'],
  ['timeout', 'the read has failed'],
] as const)('with a missing table and an error of the kind %s, reports that %s', async (kind, reason) => {
  assertTablesUsable.mockRejectedValue(new StorageError('unavailable', 'the table is missing'));
  cassandra.beforeEach = () => {
    throw new StorageError(kind, 'the read has failed');
  };
  await expect(probe.run()).rejects.toThrow(reason);
});

it('fails and writes nothing until the clock is less than a minute off', async () => {
  offsetMs = 3_600_000;
  await expect(probe.run()).rejects.toThrow('the clock is wrong: 3600000 ms ahead of the Cassandra nodes');
  offsetMs = -61_000;
  await expect(probe.run()).rejects.toThrow('behind');
  expect(cassandra.rows.size).toBe(0);
  offsetMs = 59_000;
  await probe.run();
});

it('deletes with the present time, because an old timestamp keeps expired files on disk', async () => {
  const startMicros = Date.now() * 1_000;
  await probe.run();
  expect(cassandra.rows.size).toBe(3);
  for (const [id, { timestamp }] of cassandra.rows) {
    expect(timestamp).toBeGreaterThanOrEqual(startMicros);
    expect(id).toContain(HARMLESS_DELETE_KEY);
  }
});

it('ignores other tables and the clock after its first success', async () => {
  await probe.run();
  refuse('kask.new', 'get');
  offsetMs = 3_600_000;
  await probe.run();
});

it('reads another row each time, because only some replicas may be down', async () => {
  await probe.run();
  const keys = new Set<string>();
  cassandra.beforeEach = ({ row }) => void keys.add(row.key);
  for (let i = 0; i < 3; i++) await probe.run();
  expect(keys.size).toBe(3);
});

describe('with the real driver', () => {
  real.useRealDriver();

  it('lets the probe report slowness while a stalled connection stays open, and an outage after that', async () => {
    await real.start();
    const probe = () => real.app.get(CassandraProbeService).run();
    real.node.on(OPCODE.execute, () => undefined);
    await expect(real.read()).rejects.toMatchObject({ kind: 'timeout' });
    await eventually(() => expect(real.cassandra.connectedHosts()).toEqual([]), 30_000);
    await expect(probe()).rejects.toMatchObject({ isTimeoutOrOverload: true });
    real.shutOut(real.node);
    await eventually(() => expect(probe()).rejects.toMatchObject({ isTimeoutOrOverload: false }), 30_000);
  });
});
