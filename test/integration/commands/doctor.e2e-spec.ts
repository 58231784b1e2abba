import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { createServer as createTlsServer } from 'node:tls';
import { stringify } from 'yaml';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { SERVICE_ROLE, withClient } from '../../harness/cassandra/node-client.js';
import {
  CertificateAuthority,
  type Certificates,
  createCertificates,
} from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { untilReady } from '../../harness/service/readiness.js';
import { patiently } from '../../harness/poll.js';
import { REPOSITORY } from '../../harness/repository.js';
import { send } from '../../harness/http/send.js';

const PASSWORD = 'correct horse battery staple';
const NODE_NAME = 'sessionstore1001.eqiad.test';

jest.setTimeout(180_000);

interface Run {
  status: number | null;
  stdout: string;
  /** The failed checks, as `what: found -> fix`. */
  failures: string[];
}

let directory: string;
beforeAll(() => (directory = mkdtempSync(path.join(tmpdir(), 'kask-doctor-'))));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

async function doctor(settings: Record<string, unknown>): Promise<Run> {
  const kask = KaskProcess.spawn(settings, { args: ['doctor'] });
  const status = await kask.exited;
  const { stdout, stderr } = kask;
  expect(stderr).toBe('');
  expect(stdout).toMatch(/\d+ failed, \d+ warnings, \d+ ok\n$/);
  expect(stdout).not.toContain(PASSWORD);
  const failures = stdout.split('\n').filter((line) => line.startsWith('fail'));
  return { status, stdout, failures: failures.map((line) => line.slice(6)) };
}

async function listening(server: Server): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return (server.address() as AddressInfo).port;
}

describe('kask doctor', () => {
  const { hosts, port, datacenter } = sharedCassandra();
  let keyspace: TestKeyspace;
  beforeAll(async () => (keyspace = await uniqueKeyspace()));
  afterAll(() => keyspace.drop());

  const cassandra = (other: Record<string, unknown> = {}) => ({
    cassandra: { hosts, port, local_dc: datacenter, keyspace: keyspace.name, ...other },
  });

  it('reports no failure for a healthy cluster, and leaves no row behind', async () => {
    const { status, stdout, failures } = await doctor(cassandra());
    expect(failures).toEqual([]);
    expect(status).toBe(0);
    for (const what of [
      `dns ${hosts[0]}`,
      `node ${hosts[0]}`,
      `table "${keyspace.name}"."values"`,
      'commit log',
    ])
      expect(stdout).toContain(`ok    ${what}: `);
    for (const what of ['write at LOCAL_QUORUM', 'read at LOCAL_QUORUM', 'delete at EACH_QUORUM', 'clock'])
      expect(stdout).toMatch(new RegExp(`^(ok|warn) +${what}: `, 'm'));
    expect(stdout).not.toContain('system_auth');
    expect(stdout).toContain('warn  service: not asked: ');
    const { rows } = await withClient(
      hosts[0] as string,
      { authentication: false },
      (client) => client.execute(`SELECT key FROM ${keyspace.name}."values"`),
      port,
    );
    expect(rows).toEqual([]);
  });

  it('reports a host without an address, and a port that refuses connections', async () => {
    const { status, failures } = await doctor(
      cassandra({ hosts: ['nowhere.invalid', '127.0.0.1'], port: 1 }),
    );
    expect(status).toBe(1);
    expect(failures).toEqual([
      expect.stringMatching(/^dns nowhere\.invalid: no address \(\w+\) -> correct cassandra\.hosts/),
      expect.stringMatching(
        /^node 127\.0\.0\.1: .*connect ECONNREFUSED 127\.0\.0\.1:1 -> check the address, the port/,
      ),
      expect.stringMatching(/^cluster: .*ECONNREFUSED/),
    ]);
  });

  it('ends although a node does not answer', async () => {
    const silent = createServer((socket) => socket.on('error', () => undefined));
    const began = Date.now();
    const { status, failures } = await doctor(
      cassandra({ hosts: ['127.0.0.1'], port: await listening(silent), connect_timeout_ms: 60_000 }),
    );
    silent.close();
    expect(status).toBe(1);
    expect(failures).toEqual([
      expect.stringMatching(/^node 127\.0\.0\.1: no answer within 5000 ms -> /),
      expect.stringMatching(/^cluster: no answer within 10 s/),
    ]);
    expect(Date.now() - began).toBeLessThan(60_000);
  });

  it('reports a missing table and an unknown local_dc', async () => {
    const { status, failures } = await doctor(cassandra({ table: 'missing', local_dc: 'esams' }));
    expect(status).toBe(1);
    expect(failures).toEqual([
      `cassandra.local_dc: esams; the cluster has ${datacenter} -> set it to the datacenter of this service`,
      `table "${keyspace.name}"."missing": missing -> run kask schema apply as a role with CREATE`,
    ]);
  });

  it('reports the warnings about the settings, and the free space of the embedded store', async () => {
    const embedded = { path: path.join(directory, 'data') };
    const { stdout } = await doctor({ storage: 'embedded', embedded });
    expect(stdout).toMatch(/^warn {2}configuration: authentication: none/m);
    expect(stdout).toMatch(/^\w+ +disk: \d+ MiB free/m);
  });

  it('reports certificates that expired, expire soon, or are out of order', async () => {
    const authority = CertificateAuthority.create(path.join(directory, 'ca'), 'Kask test CA');
    const stranger = CertificateAuthority.create(path.join(directory, 'other'), 'Other CA');
    const over = authority.issueClient('over', 'over.test', { usage: 'serverAuth', days: -1 });
    const soon = authority.issueClient('soon', 'soon.test', { usage: 'serverAuth' });
    const chain = path.join(directory, 'chain.pem');
    writeFileSync(chain, readFileSync(soon.certificate, 'utf8') + readFileSync(stranger.certificate, 'utf8'));
    const embedded = { storage: 'embedded', embedded: { path: path.join(directory, 'data') } };
    const tls = ({ certificate: cert, key }: typeof over) => ({ ...embedded, tls: { cert, key } });

    expect((await doctor(tls(over))).failures).toEqual([
      expect.stringMatching(/^tls\.cert: DNS:over\.test, expired on \d{4}-\d\d-\d\d -> renew it$/),
    ]);
    const { status, stdout, failures } = await doctor(tls({ certificate: chain, key: soon.key }));
    expect(status).toBe(1);
    expect(stdout).toMatch(/^warn {2}tls\.cert: DNS:soon\.test, until \S+ \(1 days\) -> renew it$/m);
    expect(failures).toEqual([
      expect.stringMatching(/^tls\.cert: CN=Other CA has not signed .+ -> write the certificate first/),
    ]);
  });

  it('reports an expired certificate of a node', async () => {
    const authority = CertificateAuthority.create(path.join(directory, 'nodes'), 'CA of nodes');
    const over = authority.issueClient('node', NODE_NAME, { usage: 'serverAuth', days: -1 });
    const node = createTlsServer({ cert: readFileSync(over.certificate), key: readFileSync(over.key) });
    node.on('tlsClientError', () => undefined);
    const tls = { ca: authority.certificate, server_names: [NODE_NAME] };
    const { failures } = await doctor(cassandra({ hosts: ['127.0.0.1'], port: await listening(node), tls }));
    node.close();
    expect(failures).toContainEqual(
      expect.stringMatching(
        /^node 127\.0\.0\.1: .*certificate has expired .*-> renew the certificate of the node$/,
      ),
    );
  });

  it('prints colours and progress on a terminal, and no colours with NO_COLOR', () => {
    const file = path.join(directory, 'config.yaml');
    writeFileSync(file, stringify({ ...cassandra(), listen_port: 0 }));
    const main = path.join(REPOSITORY, 'dist/main.js');
    const typescript = (env: Record<string, string>) =>
      spawnSync('script', ['-qec', `${main} doctor --config ${file}`, '/dev/null'], {
        encoding: 'utf8',
        env: { ...process.env, TERM: 'xterm', NO_COLOR: undefined, ...env },
      });
    const { status, stdout } = typescript({});
    expect(status).toBe(0);
    expect(stdout).toContain('\x1b[32mok');
    expect(stdout).toMatch(/checking .*nodes/);
    expect(typescript({ NO_COLOR: '1' }).stdout).not.toMatch(/\x1b\[\d+m/);
  });
});

describe('kask doctor and a cluster with passwords, and certificates that carry names', () => {
  let cluster: CassandraCluster;
  let certificates: Certificates;

  beforeAll(async () => {
    certificates = createCertificates({ names: [NODE_NAME] });
    cluster = await CassandraCluster.start({
      datacenters: { eqiad: 1 },
      authentication: true,
      tls: () => certificates,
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
  afterAll(async () => {
    await cluster?.stop();
    if (certificates) rmSync(certificates.directory, { recursive: true, force: true });
  });

  const settings = (username: string, tls: Record<string, unknown> = {}, password = PASSWORD) => ({
    cassandra: {
      hosts: cluster.contactPoints,
      keyspace: 'sessions',
      local_dc: 'eqiad',
      authentication: { username, password },
      tls: {
        ca: certificates.ca,
        cert: certificates.clientCertificate,
        key: certificates.clientKey,
        server_names: [NODE_NAME],
        ...tls,
      },
    },
  });
  const failuresOf = async (...given: Parameters<typeof settings>): Promise<string[]> =>
    (await doctor(settings(...given))).failures;

  it('reports no failure', async () => {
    const { status, stdout, failures } = await doctor(settings('kask'));
    expect(failures).toEqual([]);
    expect(status).toBe(0);
    expect(stdout).toMatch(/^ok {4}node \S+: eqiad, [45]\.\S+, TCP in \S+ ms, TLS in \S+ ms$/m);
    expect(stdout).toMatch(
      /^warn {2}certificate of \S+: DNS:sessionstore1001\.eqiad\.test, until .+ -> renew it$/m,
    );
    expect(stdout).toMatch(/^warn {2}replication of system_auth in eqiad: 1 of 1 nodes/m);
    expect(stdout).toMatch(/^warn {2}cassandra\.tls\.ca: CN=Kask test CA, until /m);
  });

  const refusal = (role: string, permission: string, table = 'values') =>
    'Cassandra does not permit this user to use the table: ' +
    `User ${role} has no ${permission} permission on <table sessions.${table}> or any of its parents -> ` +
    `GRANT ${permission} ON TABLE "sessions"."${table}" TO ${role};`;

  it('names the missing permission', async () => {
    expect(await failuresOf('reader')).toEqual([
      `write at LOCAL_QUORUM: ${refusal('reader', 'MODIFY')}`,
      `delete at EACH_QUORUM: ${refusal('reader', 'MODIFY')}`,
    ]);
    expect((await failuresOf('nobody'))[1]).toBe(`read at LOCAL_QUORUM: ${refusal('nobody', 'SELECT')}`);
  });

  it('names the tables for which permissions are missing', async () => {
    await cluster.execute('CREATE TABLE sessions.anonymous (key text PRIMARY KEY, value blob)');
    const namespaces = { anonymous: { keys: ['anonymous:*'], table: 'anonymous' } };
    const { failures } = await doctor({ ...settings('kask'), namespaces });
    const failure = (what: string, permission: string) =>
      `${what} for "sessions"."anonymous": ${refusal('kask', permission, 'anonymous')}`;
    expect(failures).toEqual([
      failure('write at LOCAL_QUORUM', 'MODIFY'),
      failure('read at LOCAL_QUORUM', 'SELECT'),
      failure('delete at EACH_QUORUM', 'MODIFY'),
    ]);
  });

  it.each<[string, () => Promise<string[]>, RegExp]>([
    [
      'a wrong password',
      () => failuresOf('kask', {}, 'wrong'),
      / password are incorrect -> correct cassandra\.authentication/,
    ],
    [
      'another name',
      () => failuresOf('kask', { server_names: ['other.test'] }),
      / is for DNS:sessionstore1001\.eqiad\.test: .+ -> .*add a name from its certificate to cassandra\.tls\.server_names/,
    ],
    [
      'another authority',
      () => failuresOf('kask', { ca: certificates.strangerCa }),
      / -> add the authority of the nodes to cassandra\.tls\.ca/,
    ],
    [
      'no certificate of ours',
      () => failuresOf('kask', { cert: undefined, key: undefined }),
      / -> set cassandra\.tls\.cert/,
    ],
  ])('reports %s for the node and for the cluster', async (_name, run, line) => {
    const failures = await run();
    expect(failures).toEqual([expect.stringMatching(line), expect.stringMatching(line)]);
    expect(failures.map((each) => each.split(/[ :]/, 1)[0])).toEqual(['node', 'cluster']);
  });

  it('lists the steps to verify nodes, in their order', async () => {
    const steps = async (tls: Record<string, unknown>): Promise<string[]> => {
      const { status, stdout } = await doctor(settings('kask', { enable_host_verification: false, ...tls }));
      expect(status).toBe(0);
      const lines = stdout.match(/(?<=^warn {2}cassandra\.tls\.)(ca: lacks|server_names|enable).*/gm);
      return lines ?? [];
    };
    expect(await steps({ ca: '/none.crt', server_names: ['other.test'] })).toEqual([
      'ca: lacks CN=Kask test CA, which signed the certificates of 1 of 1 nodes -> ' +
        'add the certificate of CN=Kask test CA to this file; get it from the administrator of this authority',
      `server_names: lacks the names of 1 of 1 nodes -> set server_names: ["other.test","${NODE_NAME}"]`,
      'enable_host_verification: false -> ' +
        'correct the other findings about nodes, run kask doctor again, then remove this line',
    ]);
    expect(await steps({})).toEqual([
      'enable_host_verification: false, but all nodes (1) would pass verification -> remove this line',
    ]);
  });

  it('has exit codes of kask schema for refused and missing permissions', async () => {
    const schema = async (given: Record<string, unknown>, word = 'check'): Promise<number | null> =>
      KaskProcess.spawn(given, { args: ['schema', word] }).exited;
    expect(await schema(settings('nobody'))).toBe(0);
    expect(await schema(settings('kask', {}, 'wrong'))).toBe(77);
    const elsewhere = settings('kask');
    expect(await schema({ cassandra: { ...elsewhere.cassandra, keyspace: 'other' } }, 'apply')).toBe(77);
  });
});

describe('a cluster that forbids EACH_QUORUM', () => {
  const REASON = 'Cassandra does not allow the consistency level EACH_QUORUM';
  let cluster: CassandraCluster;
  let settings: Record<string, unknown>;

  beforeAll(async () => {
    // Guardrails apply only to roles that are no superusers.
    const yaml = { write_consistency_levels_disallowed: ['EACH_QUORUM'] };
    cluster = await CassandraCluster.start({ datacenters: { eqiad: 1 }, authentication: true, yaml });
    await cluster.createSessionTables('kask');
    await cluster.createServiceRole('kask', ['values']);
    settings = {
      cassandra: { hosts: cluster.contactPoints, local_dc: 'eqiad', authentication: SERVICE_ROLE },
    };
  });
  afterAll(() => cluster?.stop());

  it('is reported with the setting to change', async () => {
    expect((await doctor(settings)).failures).toEqual([
      expect.stringMatching(
        `^delete at EACH_QUORUM: ${REASON}: .*Guardrail .* -> .*write_consistency_levels_disallowed`,
      ),
    ]);
  });

  it('still ends sessions in the local datacenter, and the log has the reason', async () => {
    const kask = await KaskProcess.start(settings);
    await untilReady(kask);
    const statuses: number[] = [];
    for (const request of [{ method: 'PUT', body: 'Ada' }, { method: 'DELETE' }, {}])
      statuses.push((await send(kask.url('key'), request)).status);
    expect(statuses).toEqual([201, 202, 404]);
    expect(await kask.waitForLog(({ msg }) => /a delete is pending/.test(msg))).toMatchObject({
      reason: `${REASON}: Guardrail write_consistency_levels violated`,
    });
    await kask.kill();
  });
});

describe('a node above the guardrail for disk usage', () => {
  const REASON =
    'Guardrail replica_disk_usage violated: Write request failed because disk usage exceeds failure threshold';
  let cluster: CassandraCluster;

  beforeAll(async () => {
    const yaml = { data_disk_usage_percentage_fail_threshold: 1, data_disk_usage_max_disk_size: '1KiB' };
    const jvm = ['-Dcassandra.disk_usage.monitor_interval_ms=100'];
    cluster = await CassandraCluster.start({ datacenters: { eqiad: 1 }, authentication: true, yaml, jvm });
    await cluster.createSessionTables('kask');
    await cluster.createServiceRole('kask', ['values']);
  });
  afterAll(() => cluster?.stop());

  it('refuses writes and logouts but no reads, and is named in the log and by doctor', async () => {
    const settings = { cassandra: { hosts: cluster.contactPoints, authentication: SERVICE_ROLE } };
    const kask = await KaskProcess.start(settings);
    await patiently(async () => {
      await send(kask.url('key'), { method: 'PUT', body: 'Ada' });
      const reasons = kask.logs().flatMap(({ method, reason }) => (method === 'PUT' ? [reason] : []));
      expect(reasons).toContainEqual(expect.stringContaining(REASON));
    }, 60_000);
    await kask.http.put(kask.path('key')).send('Ada').expect(503);
    await kask.http.delete(kask.path('key')).expect(503);
    await kask.http.get(kask.path('absent')).expect(404);
    await kask.kill();
    expect((await doctor(settings)).failures).toEqual(
      ['write', 'delete'].map((what): unknown =>
        expect.stringMatching(`^${what} at .*${REASON} -> free disk space`),
      ),
    );
  });
});
