import request, { type Test } from 'supertest';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import type { CassandraNode } from '../../harness/cassandra/node.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess, type LogLine } from '../../harness/service/kask.js';
import { metric } from '../../harness/monitoring/metrics.js';
import { readiness, untilNotReady, untilReady, WITH_REASONS } from '../../harness/service/readiness.js';
import { StatusRecord } from '../../harness/http/status-record.js';

jest.setTimeout(300_000);

const QUERY_TIMEOUT_MS = 1000;

let cluster: CassandraCluster;
let node: CassandraNode;
let kask: KaskProcess;

const url = (name = 'Ada'): string => kask.url(`enwiki:MWSession:${name}`);
const get = (): Test => request(url()).get('');
const post = (value: string | Buffer): Test => request(url()).post('').send(value);
const remove = (name?: string): Test => request(url(name)).delete('');
const linesWith = (msg: string): LogLine[] => kask.logs().filter((line) => line.msg === msg);

beforeAll(async () => {
  // The largest mutation is half a segment, here 2 MiB.
  cluster = await CassandraCluster.start({
    datacenters: { eqiad: 1 },
    yaml: { commitlog_segment_size: '4MiB' },
  });
  await cluster.createSessionTables('sessions');
  node = cluster.nodes[0] as CassandraNode;
  await cluster.kill(node);
  kask = await KaskProcess.start({
    ...WITH_REASONS,
    cassandra: {
      hosts: cluster.contactPoints,
      keyspace: 'sessions',
      local_dc: node.datacenter,
      query_timeout_ms: QUERY_TIMEOUT_MS,
    },
  });
});

afterAll(async () => {
  await kask?.stop();
  await cluster?.stop();
});

describe('a service that starts before Cassandra', () => {
  it('is alive but not ready', async () => {
    await request(kask.origin).get('/healthz').expect(200);
    await request(kask.origin).get('/healthz/live').expect(200);
    expect(await readiness(kask)).toEqual({
      status: 503,
      reason: `not connected to Cassandra: ${node.address}:9042: connect ECONNREFUSED ${node.address}:9042`,
    });
  });

  it('answers 503 to a delete, and repeats it', async () => {
    expect((await remove()).status).toBe(503);
    expect(await metric(kask, 'kask_pending_deletes')).toBe(1);
  });

  it('measures no node, and logs the reason once', async () => {
    expect(await metric(kask, 'kask_cassandra_hosts_up')).toBe(0);
    expect(await metric(kask, 'kask_cassandra_connections')).toBe(0);
    expect(await metric(kask, 'kask_storage_up')).toBe(0);
    expect(linesWith('storage does not serve')).toMatchObject([
      { level: 'ERROR', reason: expect.stringContaining('ECONNREFUSED') as string },
    ]);
  });

  it('becomes ready and executes the pending deletes once the node has started', async () => {
    const record = new StatusRecord(url());
    await cluster.restart(node);
    await untilReady(kask);
    await record.untilAnswered(404);
    await record.stop();
    expect(record.statuses()).toEqual([404, 503]);
    await kask.waitForLog(({ msg }) => msg === 'storage serves again');
    expect(linesWith('connected to Cassandra')).toHaveLength(1);
    expect(linesWith('storage serves again')).toHaveLength(1);
    expect((await post('Ada')).status).toBe(201);
    expect(await metric(kask, 'kask_cassandra_hosts_up')).toBe(1);
    expect(await metric(kask, 'kask_cassandra_connections')).toBeGreaterThanOrEqual(1);
    await eventually(async () => expect(await metric(kask, 'kask_pending_deletes')).toBe(0), 15_000);
    expect((await get()).status).toBe(200);
  });
});

describe('a value that is too large for the node', () => {
  it('is answered with 413, and its key is not logged', async () => {
    const answer = await post(Buffer.alloc(2_500_000, 'v'));
    expect(answer.status).toBe(413);
    expect(JSON.parse(answer.text)).toMatchObject({
      title: 'Content too large',
      detail: 'The value is too large for this service: Cassandra does not take a value of this size',
    });
    expect((await get()).body).toEqual(Buffer.from('Ada'));
    expect(kask.stdout + kask.stderr).not.toContain('MWSession');
  });
});

describe('a node that is frozen', () => {
  it('causes 504 for requests and 503 for readiness until it continues', async () => {
    cluster.freeze(node);
    try {
      const pending = Promise.all([get(), post('Bob'), remove('other')]);
      await eventually(async () =>
        expect(await metric(kask, 'kask_cassandra_requests_in_flight')).toBeGreaterThanOrEqual(3),
      );
      for (const answer of await pending) {
        expect(answer.status).toBe(504);
        expect(answer.headers).not.toHaveProperty('retry-after');
      }
      // The connection is closed after a failed heartbeat, which a busy machine may notice first.
      await untilNotReady(kask, /did not answer in time|^not connected/);
      await request(kask.origin).get('/healthz').expect(200);
      await request(kask.origin).get('/healthz/live').expect(200);
    } finally {
      cluster.thaw(node);
    }
    await untilReady(kask);
    // The write was answered with 504, but had reached the node.
    await eventually(async () => expect((await get()).body).toEqual(Buffer.from('Bob')), 10_000);
  });

  it('no longer delays requests once its connections are closed', async () => {
    cluster.freeze(node);
    try {
      const statuses = await Promise.all(Array.from({ length: 74 }, async () => (await get()).status));
      // The connection is closed when a heartbeat fails, which follows five seconds of silence.
      expect(statuses).toContain(504);
      expect(statuses.filter((status) => status !== 503 && status !== 504)).toEqual([]);
      await untilNotReady(kask, /^not connected to Cassandra/);
      expect((await get()).status).toBe(503);
    } finally {
      cluster.thaw(node);
    }
    await untilReady(kask);
    expect((await get()).status).toBe(200);
  });
});

describe('a node that is killed and comes back', () => {
  it('causes 503 while it is down, and never 404', async () => {
    expect((await post('Ada')).status).toBe(201);
    const reads = new StatusRecord(url());
    const writes = new StatusRecord(url('written'), 'post');
    await Promise.all([reads.untilAnswered(200), writes.untilAnswered(201)]);
    await cluster.kill(node);
    await untilNotReady(kask, /^not connected to Cassandra/);
    await Promise.all([reads.untilAnswered(503), writes.untilAnswered(503)]);
    await cluster.restart(node);
    await untilReady(kask);
    await Promise.all([reads.untilAnswered(200), writes.untilAnswered(201)]);
    await Promise.all([reads.stop(), writes.stop()]);
    expect(reads.statuses()).toEqual([200, 503]);
    expect(writes.statuses()).toEqual([201, 503]);
    expect((await get()).body).toEqual(Buffer.from('Ada'));
  });

  it('leaves no unused connections and no request in flight', async () => {
    const { rows } = await cluster.execute('SELECT address, port FROM system_views.clients');
    // The client of the test has one or two as well.
    expect(rows.length - (await metric(kask, 'kask_cassandra_connections'))).toBeLessThanOrEqual(2);
    for (const name of ['kask_http_requests_in_flight', 'kask_cassandra_requests_in_flight'])
      await eventually(async () => expect(await metric(kask, name)).toBe(0), 10_000);
    expect(kask.stderr).toBe('');
  });
});
