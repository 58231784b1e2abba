import request, { type Response } from 'supertest';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import type { CassandraNode } from '../../harness/cassandra/node.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { metric, untilInFlight } from '../../harness/monitoring/metrics.js';
import { RawConnection, requestBytes } from '../../harness/http/raw-http.js';
import { untilReady } from '../../harness/service/readiness.js';

jest.setTimeout(300_000);

const TIMEOUT_MS = 2_500;
/** Minimum duration of a delete while Cassandra does not know yet that the other datacenter is down. */
const SUSPECTED_MS = 300;

let cluster: CassandraCluster;
let eqiad: CassandraNode;
let codfw: CassandraNode;
let here: KaskProcess;
let there: KaskProcess;

async function start(node: CassandraNode, settings: object = {}, cassandra = {}): Promise<KaskProcess> {
  const kask = await KaskProcess.start({
    ...settings,
    cassandra: {
      hosts: [node.address],
      keyspace: 'sessions',
      local_dc: node.datacenter,
      query_timeout_ms: TIMEOUT_MS,
      ...cassandra,
    },
  });
  await untilReady(kask);
  return kask;
}

const url = (kask: KaskProcess, name: string): string => kask.url(`enwiki:MWSession:${name}`);
const get = async (kask: KaskProcess, name: string): Promise<number> =>
  (await request(url(kask, name)).get('')).status;
const post = async (name: string): Promise<number> =>
  (await request(url(here, name)).post('').send('Ada')).status;
const pendingDeletes = (): Promise<number> => metric(here, 'kask_pending_deletes');

const countSegments = async (): Promise<number> =>
  (await cluster.execute("SELECT item FROM sessions.kask_metadata WHERE key = 'deletes'")).rowLength;

async function remove(name: string, headers = {}): Promise<{ answer: Response; ms: number }> {
  const began = performance.now();
  const answer = await request(url(here, name)).delete('').set(headers);
  return { answer, ms: performance.now() - began };
}

async function expectPending(name: string, headers = {}): Promise<number> {
  const { answer, ms } = await remove(name, headers);
  expect([answer.status, answer.body]).toMatchObject([202, { title: 'Delete pending' }]);
  expect(await get(here, name)).toBe(404);
  return Math.round(ms);
}

describe('a logout while the other datacenter is down', () => {
  beforeAll(async () => {
    cluster = await CassandraCluster.start({ datacenters: { eqiad: 1, codfw: 1 } });
    await cluster.createSessionTables('sessions');
    [eqiad, codfw] = cluster.nodes as [CassandraNode, CassandraNode];
    here = await start(eqiad);
  });
  afterAll(async () => {
    for (const kask of [here, there]) {
      await kask?.stop();
      expect(`${kask?.stdout}${kask?.stderr}`).not.toContain('MWSession');
    }
    await cluster?.stop();
  });

  it('is acknowledged before the outage, and effective in both datacenters', async () => {
    there = await start(codfw);
    expect(await post('before')).toBe(201);
    await eventually(async () => expect(await get(there, 'before')).toBe(200), 10_000);
    expect((await remove('before')).answer.status).toBe(204);
    for (const kask of [here, there]) expect(await get(kask, 'before')).toBe(404);
    expect(await pendingDeletes()).toBe(0);
    await there.stop();
  });

  it('is confirmed only if it holds, when Cassandra pauses and the clock of the writer is ahead', async () => {
    const timestamp = (Date.now() + 30_000) * 1_000;
    await cluster.execute(
      `INSERT INTO sessions."values" (key, value) VALUES ('enwiki:MWSession:ahead', 0x00) USING TIMESTAMP ${timestamp}`,
    );
    // With the fallback, the other datacenter would provide the write time.
    const kask = await start(eqiad, {}, { remote_fallback: false });
    cluster.freeze(eqiad);
    const answer = await request(url(kask, 'ahead'))
      .delete('')
      .then((response) => response)
      .finally(() => cluster.thaw(eqiad));
    expect(answer.status).toBe(504);
    await eventually(async () => expect(await metric(kask, 'kask_pending_deletes')).toBe(0), 60_000);
    await kask.stop();
    expect(await get(here, 'ahead')).toBe(200);
    await eventually(async () => expect((await remove('ahead')).answer.status).toBe(204), 60_000);
    expect(await get(here, 'ahead')).toBe(404);
    // The stopped process may have left a record, which the next test would count.
    await eventually(
      async () => expect([await countSegments(), await pendingDeletes()]).toEqual([0, 0]),
      60_000,
    );
  });

  it('takes effect in this datacenter at once', async () => {
    for (const name of ['silent', 'hurried', 'refused']) expect(await post(name)).toBe(201);
    await cluster.kill(codfw);
    await expectPending('silent');
    // Only the first delete waits for the other datacenter. The machine may pause during one of the three.
    const hurried: number[] = [];
    for (let i = 0; i < 3; i++) hurried.push(await expectPending('hurried'));
    expect(Math.min(...hurried)).toBeLessThan(1_000);
    expect(await pendingDeletes()).toBe(2);
    await eventually(async () => expect(await expectPending('refused')).toBeLessThan(SUSPECTED_MS), 60_000);
    expect(await pendingDeletes()).toBe(3);
  });

  it('takes effect when this datacenter returns from an outage of its own', async () => {
    expect(await post('interrupted')).toBe(201);
    await cluster.kill(eqiad);
    expect((await remove('interrupted')).answer.status).toBeGreaterThanOrEqual(503);
    await cluster.restart(eqiad);
    await eventually(async () => expect(await get(here, 'interrupted')).toBe(404), 60_000);
  });

  it('hides a later write if it is final', async () => {
    await expectPending('closed', { 'Kask-Final': 'true' });
    expect([await post('closed'), await get(here, 'closed')]).toEqual([201, 404]);
  });

  it('does not hide a later write otherwise', async () => {
    expect([await post('refused'), await get(here, 'refused')]).toEqual([201, 200]);
  });

  it('takes effect in the other datacenter after its return', async () => {
    await cluster.restart(codfw);
    await eventually(async () => expect(await pendingDeletes()).toBe(0), 60_000);
    there = await start(codfw);
    for (const name of ['silent', 'hurried', 'closed']) expect(await get(there, name)).toBe(404);
    expect(await get(here, 'refused')).toBe(200);
    // The lines about the journal follow its own rounds.
    const messages = here.logs().filter(({ msg }) => /pending/.test(msg) && !msg.startsWith('recorded'));
    expect(messages.at(0)).toMatchObject({
      msg: 'a delete is pending until every datacenter acknowledges it',
    });
    expect(messages.at(-1)).toMatchObject({ msg: 'no delete is pending any more' });
  });

  it('is tried a last time if the service stops before that, which logs no error', async () => {
    await there.stop();
    expect(await post('left')).toBe(201);
    await cluster.kill(codfw);
    await expectPending('left');
    const earlier = here.logs().length;
    expect(await here.stop()).toBe(0);
    const lines = here.logs().slice(earlier);
    expect(lines).toContainEqual(
      expect.objectContaining({ level: 'WARNING', msg: 'trying pending deletes a last time', pending: 1 }),
    );
    expect(lines.filter(({ level }) => level === 'ERROR')).toEqual([]);
  });

  it('is tried a last time even if a client stalls during the shutdown', async () => {
    here = await start(eqiad, { shutdown_timeout_ms: 2_000 });
    await expectPending('stalled');
    const client = await RawConnection.open(here.origin);
    await client.deliver(
      requestBytes({ method: 'PUT', target: here.path('slow'), body: 'Ada' }).subarray(0, -1),
    );
    await untilInFlight(here, 1);
    expect(await here.stop()).toBe(1);
    expect(here.logs().map(({ msg }) => msg)).toContain('trying pending deletes a last time');
  });

  it('reaches the other datacenter after the service has stopped', async () => {
    await cluster.restart(codfw);
    there = await start(codfw);
    await eventually(async () => expect(await get(there, 'left')).toBe(404), 60_000);
  });
});
