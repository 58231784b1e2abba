import { randomBytes } from 'node:crypto';
import { Client, type types } from 'cassandra-driver';
import request from 'supertest';
import { PROTOCOL } from '../../harness/cassandra/node-client.js';
import { eventually } from '../../harness/poll.js';
import { sharedCassandra } from '../../harness/cassandra/shared-cluster.js';
import type { Execution } from '../../harness/cassandra/frames.js';
import { CqlProxy } from '../../harness/cassandra/cql-proxy.js';
import { KaskProcess, type LogLine } from '../../harness/service/kask.js';
import { metric } from '../../harness/monitoring/metrics.js';
import { readiness, untilNotReady, untilReady, WITH_REASONS } from '../../harness/service/readiness.js';
import { Application } from '../../harness/service/application.js';
import { type Service, STILL_CONNECTING } from '../../harness/service/service.js';

jest.setTimeout(60_000);

const LOCAL_QUORUM = 6;
const DEFAULT_TTL = 86_400;

const { hosts, port, datacenter } = sharedCassandra();
const id = randomBytes(4).toString('hex');
const keyspace = `kask_${id}`;
const client = new Client({
  contactPoints: hosts,
  protocolOptions: { port, ...PROTOCOL },
  localDataCenter: datacenter,
});
const replication = `{'class': 'NetworkTopologyStrategy', '${datacenter}': 1}`;

const CASSANDRA = { hosts, port, keyspace, table: 'values', local_dc: datacenter };
let kask: Service;

function cql(statement: string, parameters?: unknown[]): Promise<types.ResultSet> {
  return client.execute(statement, parameters, { prepare: parameters !== undefined });
}

async function start(cassandra: object = {}, other = {}): Promise<Application> {
  const service = await Application.start({
    ...WITH_REASONS,
    storage: 'cassandra',
    cassandra: { ...CASSANDRA, ...cassandra },
    ...other,
  });
  await service.untilConnectionAttempted();
  return service;
}

const startProcess = (cassandra: object = {}) =>
  KaskProcess.start({ ...WITH_REASONS, cassandra: { ...CASSANDRA, ...cassandra } });

const lines = (service: Service, level: string): LogLine[] =>
  service.logs().filter((line) => line.level === level);

async function applySchema(cassandra: Record<string, unknown>): Promise<void> {
  const settings = { cassandra: { ...CASSANDRA, ...cassandra } };
  expect(await KaskProcess.spawn(settings, { args: ['schema', 'apply'] }).exited).toBe(0);
}

beforeAll(async () => {
  await client.connect();
  await cql(`CREATE KEYSPACE ${keyspace} WITH replication = ${replication}`);
  await cql(`CREATE TABLE ${keyspace}."values" (key text PRIMARY KEY, value blob)`);
  kask = await startProcess();
});

afterAll(async () => {
  await Promise.all([kask?.stop(), Application.stopRunning()]);
  for (const each of [keyspace, `"Kask_${id}"`, `"New_${id}"`]) await cql(`DROP KEYSPACE IF EXISTS ${each}`);
  await client.shutdown();
});

describe('a table of the Go service', () => {
  const get = (key: string) => kask.http.get(kask.path(key));
  const post = (key: string, value: string | Buffer) => kask.http.post(kask.path(key)).send(value);

  async function row(key: string): Promise<types.Row> {
    const select = `SELECT value, TTL(value) AS ttl, WRITETIME(value) AS written FROM ${keyspace}."values" WHERE key = ?`;
    return (await cql(select, [key])).first();
  }

  it('makes the service ready at once', async () => {
    // The service waits about a second for the connection and for the first probe. A start that exceeds this
    // is repeated.
    const answer = await eventually(async () => {
      const service = await startProcess();
      const first = await readiness(service);
      await service.kill();
      expect(service.stdout).not.toContain(STILL_CONNECTING);
      expect(first.reason).not.toBe('storage has not answered yet');
      return first;
    }, 120_000);
    expect(answer).toEqual({ status: 200, reason: undefined });
  }, 180_000);

  it('takes the first write after KaskProcess.start, even if connecting is slow', async () => {
    const proxy = await CqlProxy.start(hosts[0] as string, port);
    // The service listens after one second. Connecting takes longer, because it needs more than three round
    // trips.
    proxy.delayMs = 400;
    try {
      const service = await startProcess({ hosts: ['127.0.0.1'], port: proxy.port });
      await service.http.post(service.path('slow')).send('Ada').expect(201);
      expect(service.stdout).toContain(STILL_CONNECTING);
      expect(lines(service, 'ERROR')).toEqual([]);
      await service.kill();
    } finally {
      await proxy.stop();
    }
  });

  it.each(['', 'USING TTL 1000'])('has rows of other writers, which are read: %s', async (using) => {
    const value = randomBytes(2048);
    await cql(`INSERT INTO ${keyspace}."values" (key, value) VALUES (?, ?) ${using}`, ['others', value]);
    const answer = await get('others').expect(200);
    expect(answer.body).toEqual(value);
  });

  it('stores a session with its TTL and the write time of the service', async () => {
    const before = Date.now() * 1000;
    await post('ours', 'Ada').expect(201);
    const { value, ttl, written } = await row('ours');
    expect(value).toEqual(Buffer.from('Ada'));
    expect(ttl).toBeGreaterThan(DEFAULT_TTL - 60);
    expect(ttl).toBeLessThanOrEqual(DEFAULT_TTL);
    expect(Number(written)).toBeGreaterThanOrEqual(before);
    expect(Number(written)).toBeLessThanOrEqual(Date.now() * 1000 + 1000);
  });

  it('has no session in a row without a value', async () => {
    await cql(`INSERT INTO ${keyspace}."values" (key) VALUES (?)`, ['null']);
    await get('null').expect(404);
  });

  it('may have a name with capital letters', async () => {
    await cql(`CREATE KEYSPACE "Kask_${id}" WITH replication = ${replication}`);
    await cql(`CREATE TABLE "Kask_${id}"."Select" (key text PRIMARY KEY, value blob)`);
    const other = await start({ keyspace: `Kask_${id}`, table: 'Select' });
    await other.http.post(other.path('key')).send('Ada').expect(201);
    const { value } = (await cql(`SELECT value FROM "Kask_${id}"."Select" WHERE key = ?`, ['key'])).first();
    expect(value).toEqual(Buffer.from('Ada'));
  });

  it('keeps sessions for ever with default_ttl 0, whatever default_time_to_live it has', async () => {
    await cql(
      `CREATE TABLE ${keyspace}.mortal (key text PRIMARY KEY, value blob) WITH default_time_to_live = 100`,
    );
    const other = await start({ table: 'mortal' }, { default_ttl: 0 });
    await other.http.post(other.path('key')).send('Ada').expect(201);
    const found = await cql(`SELECT TTL(value) AS ttl FROM ${keyspace}.mortal WHERE key = ?`, ['key']);
    expect(found.first().ttl).toBeNull();
  });
});

describe('on the wire', () => {
  let proxy: CqlProxy;
  let behind: Service;
  const startBehind = (table: string): Promise<Service> =>
    start({ hosts: ['127.0.0.1'], port: proxy.port, table, query_timeout_ms: 2000 });

  beforeAll(async () => {
    await cql(`CREATE TABLE IF NOT EXISTS ${keyspace}.watched (key text PRIMARY KEY, value blob)`);
    proxy = await CqlProxy.start(hosts[0] as string, port);
    behind = await startBehind('watched');
  });
  afterAll(() => proxy?.stop());

  const executions = (verb: string): Execution[] =>
    proxy.executions.filter((each) => each.cql.startsWith(verb));

  it('the storage probe reads at LOCAL_QUORUM, at most once a second', async () => {
    const before = executions('SELECT').length;
    const began = Date.now();
    for (let i = 0; i < 200; i++) await readiness(behind);
    while (executions('SELECT').length === before) await readiness(behind);
    const probes = executions('SELECT').slice(before);
    expect(probes.length).toBeLessThanOrEqual(Math.ceil((Date.now() - began) / 1000) + 1);
    expect(new Set(probes.map(({ consistency }) => consistency))).toEqual(new Set([LOCAL_QUORUM]));
  });

  it('no more than five statements are prepared for all TTLs and keys', async () => {
    for (const ttl of ['60', '600', '1000']) {
      const key = behind.url(`key for ${ttl}`);
      await request(key).post('').set('Kask-TTL', ttl).send('Ada').expect(201);
      await request(key).get('').expect(200);
      await request(key).delete('').expect(204);
    }
    const { rows } = await cql('SELECT query_string FROM system.prepared_statements');
    const ours = rows
      .map((each) => each.query_string as string)
      .filter((each) => each.includes('."watched"'));
    const expected = [
      `DELETE FROM "${keyspace}"."watched" WHERE key = ?`,
      `INSERT INTO "${keyspace}"."watched" (key, value) VALUES (?, ?) USING TTL ?`,
      `SELECT key, WRITETIME(value) AS written FROM "${keyspace}"."watched" WHERE key = ?`,
      `SELECT key, value, TTL(value) AS ttl FROM "${keyspace}"."watched" WHERE key = ?`,
      `SELECT key, value, TTL(value) AS ttl, WRITETIME(value) AS written FROM "${keyspace}"."watched" WHERE key = ?`,
    ];
    // Cassandra may omit a statement here that several connections have prepared in the same millisecond.
    expect(expected).toEqual(expect.arrayContaining(ours));
  });

  describe('a statement that the node no longer has prepared', () => {
    const table = 'forgotten';
    let service: Service;

    async function forget(): Promise<void> {
      await cql(`DROP TABLE IF EXISTS ${keyspace}.${table}`);
      await cql(`CREATE TABLE ${keyspace}.${table} (key text PRIMARY KEY, value blob)`);
    }

    beforeAll(async () => {
      await forget();
      service = await startBehind(table);
      await service.http.post(service.path('key')).send('Ada').expect(201);
    });

    it('is prepared and sent again with the same timestamp', async () => {
      await forget();
      const before = executions('INSERT').length;
      await service.http.post(service.path('key')).send('Bob').expect(201);
      const sent = executions('INSERT').slice(before);
      expect(sent).toHaveLength(2);
      expect(sent[1]).toEqual(sent[0]);
      await service.http.get(service.path('key')).expect(200, Buffer.from('Bob'));
      await service.http.delete(service.path('key')).expect(204);
    });

    it('is prepared within the time limit of the request', async () => {
      await forget();
      try {
        proxy.delayMs = 1400; // one answer arrives in time, but not two in turn
        const answer = await service.http.post(service.path('late')).send('Ada').expect(504);
        expect(answer.body.detail).toBe(
          'The storage did not answer in time: Cassandra did not answer in time',
        );
      } finally {
        proxy.delayMs = 0;
      }
    });
  });
});

it('connections that break repeatedly neither end the process nor stay open', async () => {
  const proxy = await CqlProxy.start(hosts[0] as string, port);
  try {
    const service = await startProcess({
      hosts: ['127.0.0.1'],
      port: proxy.port,
      connect_timeout_ms: 1000,
    });
    // At each stage of the driver's reconnection. On its own, the driver ends the process within 6 s.
    for (let cuts = 0; cuts < 45; cuts++) {
      await new Promise((resolve) => setTimeout(resolve, 20 + ((cuts * 37) % 500)));
      proxy.cut();
    }
    await eventually(async () => {
      await service.http.get(service.path('key')).expect(404);
      expect(proxy.connections).toBe(await metric(service, 'kask_cassandra_connections'));
    }, 10_000);
    await service.kill();
  } finally {
    await proxy.stop();
  }
});

describe('the storage probe names a missing table, which kask schema apply creates', () => {
  const session = (service: Service) => service.http.get(service.path('key'));

  it('for keyspace and table', async () => {
    const service = await start({ keyspace: `New_${id}` });
    const expected = `Cassandra has no usable session table: table "New_${id}"."values" is missing; run kask schema apply as a role with CREATE`;
    expect(await readiness(service)).toEqual({ status: 503, reason: expected });
    const errors = lines(service, 'ERROR');
    expect(errors).toMatchObject([{ msg: 'storage does not serve', reason: expected }]);
    await session(service).expect(503).expect('Retry-After', '1');

    await applySchema({ keyspace: `New_${id}` });
    await untilReady(service);
    await session(service).expect(404);
  });

  it('for a table with other columns', async () => {
    await cql(`CREATE TABLE ${keyspace}.other (key uuid PRIMARY KEY, value text)`);
    const service = await start({ table: 'other' });
    const { reason = '' } = await readiness(service);
    expect(reason).toContain(
      `table "${keyspace}"."other" has the wrong columns (key uuid partition_key, value text regular)`,
    );
    await session(service).expect(503);

    await cql(`DROP TABLE ${keyspace}.other`);
    await applySchema({ table: 'other' });
    await untilReady(service);
    await session(service).expect(404);
  });

  it('for a table that is dropped while the service runs', async () => {
    await cql(`CREATE TABLE ${keyspace}.brief (key text PRIMARY KEY, value blob)`);
    const service = await start({ table: 'brief' });
    await service.http.post(service.path('key')).send('Ada').expect(201);

    await cql(`DROP TABLE ${keyspace}.brief`);
    await session(service).expect(503).expect('Retry-After', '1');
    await service.http.post(service.path('key')).send('Ada').expect(503);
    await service.http.delete(service.path('key')).expect(503);
    await untilNotReady(service, /"brief" is missing/);

    await applySchema({ table: 'brief' });
    await untilReady(service);
    await session(service).expect(404);
    await service.http.post(service.path('key')).send('Ada').expect(201);
    await session(service).expect(200);
  });
});

describe('local_dc', () => {
  it('reports the existing datacenters, and leaves no connections open, if it does not exist', async () => {
    // The proxy counts the connections, because the node also has those of other suites.
    const proxy = await CqlProxy.start(hosts[0] as string, port);
    try {
      const cassandra = { hosts: ['127.0.0.1'], port: proxy.port, local_dc: 'atlantis' };
      const service = await start(cassandra, { log_level: 'debug' });
      const attempts = (): number =>
        service.logs().filter(({ msg }) => msg === 'connecting to Cassandra failed').length;
      await service.waitForLog(() => attempts() >= 4, 30_000);
      expect((await readiness(service)).reason).toContain(
        `is atlantis, but the datacenters of the cluster are: ${datacenter}`,
      );
      await service.http.get(service.path('key')).expect(503);
      await eventually(() => expect(proxy.connections).toBe(0), 10_000);
      await service.stop();
    } finally {
      await proxy.stop();
    }
  });
});

it('hosts, connections and requests in flight are measured', async () => {
  expect(await metric(kask, 'kask_cassandra_hosts')).toBe(client.hosts.length);
  expect(await metric(kask, 'kask_cassandra_hosts_up')).toBe(client.hosts.length);
  expect(await metric(kask, 'kask_cassandra_connections')).toBeGreaterThanOrEqual(1);
  expect(await metric(kask, 'kask_cassandra_requests_in_flight')).toBeGreaterThanOrEqual(0);
});

it('the storage probe reports that no host name can be resolved', async () => {
  const service = await start({ hosts: ['nowhere.invalid'] });
  expect(await readiness(service)).toEqual({
    status: 503,
    reason: 'not connected to Cassandra: No host could be resolved',
  });
});
