import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import request, { type Response } from 'supertest';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import { CASSANDRA_VERSION } from '../../harness/cassandra/jars.js';
import { eventually } from '../../harness/poll.js';
import { sharedCassandra } from '../../harness/cassandra/shared-cluster.js';
import { type Certificates, createCertificates } from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { untilNotReady, untilReady, WITH_REASONS } from '../../harness/service/readiness.js';
import { Application } from '../../harness/service/application.js';
import type { Service } from '../../harness/service/service.js';

jest.setTimeout(300_000);

/** Nodes announce addresses, their certificates carry this name and nothing else. */
const NODE_NAME = 'sessionstore1001.eqiad.test';
const PASSWORD = 'correct horse battery staple';
const WRONG_PASSWORD = 'incorrect-donkey';
const MAX_VALUE_BYTES = 100_000;
const ADVICE =
  'correct cassandra.tls or the certificate of the node; unlike in the Go service, enable_host_verification is true by default';
const hasValueGuardrail = !CASSANDRA_VERSION.startsWith('4.');

let cluster: CassandraCluster;
let certificates: Certificates;

afterEach(() => Promise.all([Application.stopRunning(), KaskProcess.killAll()]));

const settingsOf = (cassandra: object) => ({
  storage: 'cassandra',
  cassandra: { hosts: cluster.contactPoints, keyspace: 'sessions', local_dc: 'eqiad', ...cassandra },
});

async function start(cassandra: object, more: object = {}): Promise<Service> {
  const service = await Application.start({ ...WITH_REASONS, ...settingsOf(cassandra), ...more });
  await service.untilConnectionAttempted();
  return service;
}

/** For errors of sockets, which are no instances of `Error` inside Jest, and for standard error. */
const startProcess = (cassandra: object) => KaskProcess.start({ ...WITH_REASONS, ...settingsOf(cassandra) });

const read = (service: Service): Promise<Response> => request(service.url('key')).get('');
/** The value of `kask_cassandra_tls_verified`. */
async function verified(service: Service): Promise<string | undefined> {
  const { text } = await request(service.management).get('/metrics');
  return /^kask_cassandra_tls_verified (\d)$/m.exec(text)?.[1];
}
const write = (service: Service, value: string | Buffer = 'Ada'): Promise<Response> =>
  request(service.url('key')).post('').send(value);

/** The reason for which it never became ready. */
async function refusal(service: Service): Promise<string> {
  const reason = await untilNotReady(service, /^not connected to Cassandra/);
  expect((await read(service)).status).toBe(503);
  return reason;
}

async function shutDown(): Promise<void> {
  await cluster?.stop();
}

describe('a cluster with passwords, mutual TLS, and certificates that carry names', () => {
  const login = (username: string, password = PASSWORD) => ({ authentication: { username, password } });
  const tls = (other: Record<string, unknown> = {}) => ({
    tls: {
      ca: certificates.ca,
      cert: certificates.clientCertificate,
      key: certificates.clientKey,
      server_names: ['*.eqiad.test'],
      ...other,
    },
  });

  beforeAll(async () => {
    certificates = createCertificates({ names: [NODE_NAME] });
    cluster = await CassandraCluster.start({
      datacenters: { eqiad: 1 },
      authentication: true,
      jmx: true,
      tls: () => certificates,
      yaml: {
        ...(hasValueGuardrail && {
          column_value_size_fail_threshold: `${MAX_VALUE_BYTES}B`,
          maximum_timestamp_fail_threshold: '1h',
        }),
        user_timestamps_enabled: false,
      },
    });
    await cluster.createSessionTables('sessions');
    for (const [role, permissions] of [
      ['kask', ['SELECT', 'MODIFY']],
      ['reader', ['SELECT']],
      ['nobody', []],
    ] as const) {
      await cluster.execute(`CREATE ROLE ${role} WITH PASSWORD = '${PASSWORD}' AND LOGIN = true`);
      for (const permission of permissions)
        await cluster.execute(`GRANT ${permission} ON TABLE sessions."values" TO ${role}`);
    }
  });
  afterAll(shutDown);

  it('serves a role that may only SELECT and MODIFY', async () => {
    const service = await start({ ...tls(), ...login('kask') });
    await untilReady(service);
    expect((await write(service)).status).toBe(201);
    expect((await read(service)).body).toEqual(Buffer.from('Ada'));
    expect((await request(service.url('key')).delete('')).status).toBe(204);
  });

  // Guardrails apply only to roles that are not superusers, so this needs a cluster with passwords.
  it('closes a key although guardrails forbid timestamps in the future', async () => {
    const service = await start({ ...tls(), ...login('kask') });
    await untilReady(service);
    await request(service.url('closed')).delete('').set('Kask-Final', 'true').expect(204);
    await request(service.url('closed')).put('').send('late').expect(201);
    await request(service.url('closed')).get('').expect(404);
  });

  (hasValueGuardrail ? it : it.skip)(
    'refuses a value beyond its guardrail with 413 (Cassandra 5.0)',
    async () => {
      const service = await start({ ...tls(), ...login('kask') });
      const answer = await write(service, Buffer.alloc(MAX_VALUE_BYTES + 1));
      expect(answer.status).toBe(413);
    },
  );

  it('reports a wrong password in readiness and log, without the password', async () => {
    const service = await startProcess({ ...tls(), ...login('kask', WRONG_PASSWORD) });
    const reason = await refusal(service);
    expect(reason).toMatch(
      /^not connected to Cassandra, which refuses the login: .+: Provided username kask and\/or password are incorrect$/,
    );
    const line = await service.waitForLog((each) => each.reason === reason, 20_000);
    expect(line).toMatchObject({ level: 'ERROR', msg: 'storage does not serve' });
    expect(service.stdout + service.stderr + reason).not.toContain(WRONG_PASSWORD);
  });

  it('refuses a service without a password', async () => {
    expect(await refusal(await start(tls()))).toMatch(/authenti/i);
  });

  it('refuses writes of a role that may only read, which is not ready', async () => {
    await cluster.execute('INSERT INTO sessions."values" (key, value) VALUES (?, ?)', [
      'key',
      Buffer.from('Ada'),
    ]);
    const service = await start({ ...tls(), ...login('reader') });
    await untilNotReady(service, /User reader has no MODIFY permission on <table sessions.values>/);
    expect((await read(service)).status).toBe(200);

    const answer = await write(service);
    expect(answer.status).toBe(503);
    const detail =
      'The storage cannot serve this request now: Cassandra does not permit this user to use the table';
    expect(JSON.parse(answer.text)).toMatchObject({ detail });
    expect(await service.waitForLog((line) => line.method === 'POST')).toMatchObject({
      level: 'ERROR',
      status: 503,
      reason: `${detail}: User reader has no MODIFY permission on <table sessions.values>`,
    });
    expect((await request(service.url('key')).delete('')).status).toBe(503);
    expect((await read(service)).status).toBe(200);
  });

  it('refuses a role without permissions, until it has them for all tables', async () => {
    await cluster.execute('CREATE TABLE sessions.anonymous (key text PRIMARY KEY, value blob)');
    const service = await start(
      { ...tls(), ...login('nobody') },
      { namespaces: { anonymous: { keys: ['anonymous:*'], table: 'anonymous' } } },
    );
    const grant = async (table: string): Promise<void> => {
      for (const permission of ['MODIFY', 'SELECT'])
        await cluster.execute(`GRANT ${permission} ON TABLE sessions."${table}" TO nobody`);
    };
    await untilNotReady(service, /permi/);
    await grant('values');
    await eventually(async () => expect((await write(service)).status).toBe(201), 30_000);
    expect(await untilNotReady(service, /anonymous/)).toBe(
      'Cassandra does not permit this user to use the table: ' +
        'User nobody has no SELECT permission on <table sessions.anonymous> or any of its parents',
    );
    await grant('anonymous');
    await untilReady(service);
  });

  it('is trusted by a name in cassandra.hosts', async () => {
    const hosts = [...cluster.contactPoints, NODE_NAME];
    await untilReady(await start({ hosts, ...tls({ server_names: undefined }), ...login('kask') }));
  });

  it.each([[undefined], [['*.codfw.test']]])('is not trusted by server_names %j', async (names) => {
    const service = await start({ ...tls({ server_names: names }), ...login('kask') });
    const [address = ''] = cluster.contactPoints;
    expect(await refusal(service)).toBe(
      `not connected to Cassandra: ${address}:9042: the certificate of node ${address} is for DNS:${NODE_NAME}: ` +
        `neither its address nor a name in cassandra.hosts or cassandra.tls.server_names (${ADVICE})`,
    );
  });

  it('is refused if another CA signed its certificate, and the log names the setting that accepts it', async () => {
    const service = await startProcess({ ...tls({ ca: certificates.strangerCa }), ...login('kask') });
    const reason = await refusal(service);
    expect(reason).toBe(
      `not connected to Cassandra: ${cluster.contactPoints[0]}:9042: self-signed certificate in certificate chain (${ADVICE})`,
    );
    const line = await service.waitForLog((each) => each.reason === reason, 20_000);
    expect(line).toMatchObject({ level: 'ERROR', msg: 'storage does not serve' });
    expect(await verified(service)).toBe('1');
  });

  it.each([
    ['of another CA', () => certificates.strangerCa],
    ['that is missing', () => '/etc/ssl/certs/wmf-ca-certificates.crt'],
  ])('is accepted with a ca %s if enable_host_verification is false', async (_, ca) => {
    const service = await start({
      ...tls({ ca: ca(), server_names: undefined, enable_host_verification: false }),
      ...login('kask'),
    });
    await untilReady(service);
    expect((await write(service)).status).toBe(201);
    expect(await verified(service)).toBe('0');
  });

  it('refuses a service without TLS', async () => {
    const service = await startProcess({ ...login('kask'), query_timeout_ms: 1000 });
    expect(await refusal(service)).toMatch(
      /^not connected to Cassandra: .+ \(set cassandra\.tls if the nodes require TLS\)$/,
    );
  });

  it('refuses a service without a certificate', async () => {
    expect(await refusal(await startProcess(tls({ cert: undefined, key: undefined })))).toMatch(
      /TLS: tlsv13 alert certificate required$/,
    );
  });

  it('refuses a service with a certificate of another CA', async () => {
    const service = await startProcess(
      tls({ cert: certificates.strangerCertificate, key: certificates.strangerKey }),
    );
    expect(await refusal(service)).toMatch(/TLS: .+ alert .+$/);
  });

  it('is reported while Kask still serves, after the node has loaded a certificate of another CA', async () => {
    const settings = { ...tls(), ...login('kask') };
    const service = await start(settings);
    await untilReady(service);
    const original = readFileSync(certificates.keystore);
    const reload = () => cluster.nodetool(cluster.nodes[0]!, 'reloadssl');
    try {
      copyFileSync(createCertificates({ names: [NODE_NAME] }).keystore, certificates.keystore);
      await reload();
      await eventually(
        async () => {
          const { text } = await request(service.management).get('/metrics');
          expect(text).toMatch(/^kask_cassandra_nodes_unverified 1$/m);
        },
        180_000,
        500,
      );
      expect((await write(service)).status).toBe(201);
      const doctor = KaskProcess.spawn(settingsOf(settings), { args: ['doctor'] });
      expect(await doctor.exited).toBe(1);
      expect(doctor.stdout).toMatch(
        new RegExp(`^fail +node ${cluster.contactPoints[0]}: .*certificate.* -> `, 'm'),
      );
    } finally {
      writeFileSync(certificates.keystore, original);
      await reload();
    }
  });

  it('is not replaced by a cluster without TLS', async () => {
    const { hosts, port, datacenter } = sharedCassandra();
    const service = await startProcess({
      hosts,
      port,
      local_dc: datacenter,
      query_timeout_ms: 1000,
      ...tls(),
    });
    expect(await refusal(service)).toBe(
      `not connected to Cassandra: ${hosts[0]}:${port}: TLS: wrong version number`,
    );
  });
});
