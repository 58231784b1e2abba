import { LONG } from '../../contract/lock-contract.js';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import type { CassandraNode } from '../../harness/cassandra/node.js';
import { SERVICE_ROLE } from '../../harness/cassandra/node-client.js';
import { increment, LockClient, send } from '../../harness/http/lock-client.js';
import { metric } from '../../harness/monitoring/metrics.js';
import { eventually, patiently } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { untilReady } from '../../harness/service/readiness.js';

jest.setTimeout(600_000);

const TABLE = 'kask.kask_metadata';
const CREATE = `CREATE TABLE ${TABLE} (key text, item text, value blob, PRIMARY KEY (key, item))
  WITH speculative_retry = 'MIN(99p,50ms)' AND additional_write_policy = 'MIN(99p,50ms)'`;
const CHANGES = { clients: 8, each: 15 };

let cluster: CassandraCluster;
let nodes: [CassandraNode, CassandraNode, CassandraNode, remote: CassandraNode];
let a: KaskProcess, b: KaskProcess;

beforeAll(async () => {
  cluster = await CassandraCluster.start({ datacenters: { eqiad: 3, codfw: 1 }, authentication: true });
  nodes = cluster.nodes as typeof nodes;
  await cluster.createSessionTables('kask', ['values'], { metadata: false });
  await cluster.execute(`ALTER TABLE kask."values" WITH speculative_retry = 'MIN(99p,50ms)'`);
  await cluster.createServiceRole('kask', ['values'], { metadata: false });
  const cassandra = { hosts: cluster.contactPoints, local_dc: 'eqiad', authentication: SERVICE_ROLE };
  // The nodes share two cores with other suites.
  const start = () => KaskProcess.start({ request_timeout_ms: 12_000, cassandra });
  [a, b] = await Promise.all([start(), start()]);
  await Promise.all([untilReady(a), untilReady(b)]);
});
afterAll(async () => {
  await KaskProcess.killAll();
  await cluster?.stop();
});

describe('without the metadata table', () => {
  async function expectTableMissing(): Promise<void> {
    const client = new LockClient('key');
    for (const answer of [await client.ask(a), await client.put(a, 'x'), await client.unlock(a)])
      expect(answer).toMatchObject({
        status: 503,
        problem: 'table_missing',
        body: expect.stringContaining('kask schema apply'),
      });
  }
  const grant = async (permission: string) =>
    cluster.execute(`GRANT ${permission} ON TABLE ${TABLE} TO kask`);

  it('a request that needs it gets an error that names the remedy', expectTableMissing);

  it('all other requests work, and the process stays ready', async () => {
    for (let i = 0; i < 20; i++) await expectTableMissing();
    const statuses = [];
    for (const request of [{ method: 'PUT', body: 'x' }, {}, { method: 'PATCH' }, { method: 'DELETE' }])
      statuses.push((await send(a, 'key', request)).status);
    expect(statuses).toEqual([201, 200, 204, 204]);
    await a.http.get('/healthz/ready').expect(200);
  });

  it('a table without a grant gives the same error, and the log has the cause', async () => {
    await cluster.execute(CREATE);
    await eventually(async () => {
      await expectTableMissing();
      expect(a.stdout).toContain('has no SELECT permission');
    });
  });

  it('a running process notices the table and its grants', async () => {
    await grant('SELECT');
    await grant('MODIFY');
    for (const kask of [a, b])
      await patiently(async () => {
        for (let i = 0; i < 6; i++) expect(await increment(`key:${Math.random()}`, [kask])).toBe(201);
      });
  });
});

describe('contending clients lose no change', () => {
  let count = 0;

  /** Starts the fault when a third of the changes are made. Resolves when all clients are done. */
  async function contend(fault: () => unknown): Promise<void> {
    const key = `counter:${count++}`;
    const statuses: number[] = [];
    const client = async (_: unknown, i: number) => {
      for (let made = 0; made < CHANGES.each; made++) {
        if (statuses.push(await increment(key, i % 2 ? [a, b] : [b, a])) === 40) await fault();
      }
    };
    await Promise.all(Array.from({ length: CHANGES.clients }, client));
    expect(new Set(statuses)).toEqual(new Set([201]));
    expect((await send(a, key)).body).toBe(String(CHANGES.clients * CHANGES.each));
  }

  it('while a node is frozen', async () => {
    await contend(() => cluster.freeze(nodes[0])).finally(() => cluster.thaw(nodes[0]));
  });

  it('and a lock outlasts a fallback to the other datacenter', async () => {
    const holder = new LockClient('held');
    await holder.lock(a, LONG);
    await Promise.all([cluster.terminate(nodes[0]), cluster.terminate(nodes[1])]);
    for (const kask of [a, b]) {
      await eventually(async () => expect((await send(kask, 'absent')).status).toBe(404));
      expect(await metric(kask, 'kask_cassandra_failover_state{state="remote"}')).toBe(1);
    }
    expect((await new LockClient('held').ask(b)).status).toBe(423);
    expect((await holder.put(b, 'value')).status).toBe(201);
    await contend(() => undefined);
    await Promise.all([cluster.restart(nodes[0]), cluster.restart(nodes[1])]);
  });

  it('while a node and the other datacenter are killed', async () => {
    await cluster.kill(nodes[3]);
    for (const kask of [a, b])
      await patiently(async () => expect(await increment(`key:${Math.random()}`, [kask])).toBe(201));
    await contend(() => cluster.kill(nodes[2]));
  });
});
