import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer, type Server } from 'node:net';
import path from 'node:path';
import { createServer as createTlsServer } from 'node:tls';
import type { PinoLogger } from 'nestjs-pino';
import { Gauge, register } from 'prom-client';
import * as real from '../../../../../test/harness/cassandra/real-driver.js';
import { CertificateAuthority, type ClientIdentity } from '../../../../../test/harness/http/certificates.js';
import { eventually } from '../../../../../test/harness/poll.js';
import { stub } from '../../../../../test/harness/stub.js';
import { temporaryDirectory } from '../../../../../test/harness/system/temporary-directory.js';
import { TlsValidityMetrics } from '../../../../config/reload/tls-validity.metrics.js';
import { Settings } from '../../../../config/settings.js';
import { parseValidity } from '../../../../config/tls/certificates.js';
import type { ReplicationService } from '../failover/replication.service.js';
import { cassandraTlsOptions } from './client-options.js';
import type { ClusterSearchService } from './cluster-search.service.js';
import { CHECK_INTERVAL_MS, NodeCertificatesService } from './node-certificates.service.js';

/** The root expires in two days, before most certificates of these tests. */
const root = CertificateAuthority.create(temporaryDirectory(), 'Root');
const stranger = CertificateAuthority.create(temporaryDirectory(), 'Stranger');
const intermediate = root.issueAuthority('Intermediate');
const ca = path.join(temporaryDirectory(), 'ca.pem');
const concatenate = (files: string[]) => files.map((file) => readFileSync(file, 'utf8')).join('');
const trust = (...files: string[]) => writeFileSync(ca, concatenate(files));
const warn = jest.fn();
const newGauge = () => new Gauge({ name: 'gauge', help: 'gauge', labelNames: ['file'], registers: [] });

let nodes: Server[];
let port: number;
let unverified: Gauge;
let service: NodeCertificatesService;

beforeEach(() => {
  register.clear();
  [nodes, port, unverified] = [[], 0, newGauge()];
  warn.mockClear();
  trust(root.certificate);
  jest.useFakeTimers({ advanceTimers: true, doNotFake: ['Date', 'nextTick', 'performance'] });
});
afterEach(() => {
  service.onApplicationShutdown();
  jest.runOnlyPendingTimers();
  jest.useRealTimers();
  for (const node of nodes) node.close();
});

/** Returns a key, and its certificate followed by `chain`. */
function validFor(
  days: number,
  {
    issuer = root,
    chain = [issuer.certificate],
    ...identity
  }: { issuer?: CertificateAuthority; chain?: string[] } & ClientIdentity = {},
) {
  const { certificate, key } = issuer.issueClient('node', 'node', { usage: 'serverAuth', days, ...identity });
  return { cert: concatenate([certificate, ...chain]), key: readFileSync(key) };
}

async function addNode<T extends Server>(node: T): Promise<T> {
  nodes.push(node);
  await once(node.listen(port, `127.0.0.${nodes.length}`), 'listening');
  ({ port } = node.address() as AddressInfo);
  return node;
}

function start({ enable_host_verification = true } = {}) {
  const settings = new Settings();
  Object.assign(settings.cassandra, { port, tls: { ca, server_names: ['node'], enable_host_verification } });
  const sslOptions = cassandraTlsOptions(settings.cassandra);
  const listNodes = jest.fn().mockReturnValue(nodes.map((_, i) => ({ address: `127.0.0.${i + 1}:${port}` })));
  service = new NodeCertificatesService(
    settings,
    stub<ReplicationService>({ nodes: listNodes }),
    stub<ClusterSearchService>({ connection: { sslOptions } }),
    new TlsValidityMetrics(),
    unverified,
    stub<PinoLogger>({ warn }),
  );
  service.onApplicationBootstrap();
  return { listNodes };
}

const untilDaysLeft = (days: number) =>
  eventually(async () => {
    const [expiry] =
      (await register.getSingleMetric('kask_tls_expiry_timestamp_seconds')?.get())?.values ?? [];
    expect((expiry!.value - Date.now() / 1_000) / 86_400).toBeCloseTo(days, 1);
  }, 30_000);

const untilUnverified = (count: number) =>
  eventually(async () => expect((await unverified.get()).values).toMatchObject([{ value: count }]), 30_000);

it('reports the certificate that expires first, and not the root', async () => {
  for (const days of [50, 5, 20]) await addNode(createTlsServer(validFor(days)));
  start();
  await untilDaysLeft(5);
});

it.each([
  {
    extra: 'an expired cross-signed root',
    trusted: root.certificate,
    chain: [intermediate.certificate, stranger.certify(root, { days: -1 }), stranger.certificate],
  },
  {
    extra: 'an expired intermediate authority whose renewal is trusted',
    trusted: intermediate.certificate,
    chain: [root.certify(intermediate, { days: -1 }), root.certificate],
  },
])('ignores $extra in the chain of a node', async ({ trusted, chain }) => {
  trust(trusted);
  await addNode(createTlsServer(validFor(50, { issuer: intermediate, chain })));
  start();
  await untilDaysLeft(50);
  await untilUnverified(0);
});

it('reports an expired certificate, and then its renewal', async () => {
  const node = await addNode(createTlsServer(validFor(-1)));
  start();
  await untilDaysLeft(-1);
  node.setSecureContext(validFor(90));
  jest.advanceTimersByTime(CHECK_INTERVAL_MS);
  await untilDaysLeft(90);
  await untilUnverified(0);
});

it.each([
  ['is from another authority', 'SELF_SIGNED_CERT_IN_CHAIN', validFor(50, { issuer: stranger })],
  ['has another name', 'wrong_certificate_name', validFor(50, { names: ['other'] })],
  ['has expired', 'CERT_HAS_EXPIRED', validFor(-1)],
  [
    'needs an expired intermediate authority',
    'CERT_HAS_EXPIRED',
    validFor(50, { issuer: intermediate, chain: [root.certify(intermediate, { days: -1 })] }),
  ],
])('counts a node whose certificate %s, and logs it once', async (_, reason, identity) => {
  await addNode(createTlsServer(validFor(90)));
  await addNode(createTlsServer(identity));
  start();
  await untilUnverified(1);
  unverified.reset();
  jest.advanceTimersByTime(CHECK_INTERVAL_MS);
  await untilUnverified(1);
  expect(warn.mock.calls).toEqual([
    [{ msg: 'certificate of a Cassandra node does not pass verification', node: '127.0.0.2', reason }],
  ]);
});

it('stops counting a node when its authority is added to cassandra.tls.ca', async () => {
  await addNode(createTlsServer(validFor(50, { issuer: stranger })));
  start();
  await untilUnverified(1);
  trust(root.certificate, stranger.certificate);
  jest.advanceTimersByTime(CHECK_INTERVAL_MS);
  await untilUnverified(0);
});

it('stops counting a node that is down', async () => {
  const node = await addNode(createTlsServer(validFor(-1)));
  start();
  await untilUnverified(1);
  node.close();
  jest.advanceTimersByTime(CHECK_INTERVAL_MS);
  await untilUnverified(0);
});

it.each(['subject', 'usage'] as const)(
  'survives an untrusted certificate whose %s Node.js cannot convert',
  async (unprintable) => {
    await addNode(createTlsServer(validFor(-1, { issuer: stranger, unprintable })));
    start();
    await untilDaysLeft(-1);
    await untilUnverified(1);
  },
);

it('skips nodes that hang, close the connection or are down', async () => {
  await addNode(createServer(() => jest.advanceTimersByTime(CHECK_INTERVAL_MS)));
  await addNode(createServer((socket) => socket.resume().end()));
  (await addNode(createServer())).close();
  await addNode(createTlsServer(validFor(5)));
  start();
  await untilDaysLeft(5);
  await untilUnverified(0);
});

it('checks no node after the shutdown', async () => {
  await addNode(createTlsServer(validFor(5)));
  const { listNodes } = start();
  await untilDaysLeft(5);
  service.onApplicationShutdown();
  jest.advanceTimersByTime(CHECK_INTERVAL_MS);
  expect(listNodes).toHaveBeenCalledTimes(1);
});

it.each([
  { step: 'the search for addresses', handshakes: 0 },
  { step: 'the handshake with the first node', handshakes: 1 },
  { step: 'the handshake with the last node', handshakes: 2 },
])('ends a running check without a report after a shutdown during $step', async ({ handshakes }) => {
  let connections = 0;
  const stopIfDue = () => connections === handshakes && service.onApplicationShutdown();
  for (const days of [-1, -2])
    (await addNode(createTlsServer(validFor(days)))).on('connection', () => (connections++, stopIfDue()));
  const timers = jest.spyOn(global, 'setTimeout');
  start();
  stopIfDue();
  // The pause before the next check shows that this one has ended.
  await eventually(() => expect(timers).toHaveBeenCalledWith(expect.anything(), CHECK_INTERVAL_MS), 30_000);
  timers.mockRestore();
  expect(connections).toBe(handshakes);
  expect(register.getMetricsAsArray()).toEqual([]);
  expect((await unverified.get()).values).toEqual([]);
});

it('checks no node without verification, because an expiry then does no harm', () => {
  expect(start({ enable_host_verification: false }).listNodes).not.toHaveBeenCalled();
});

describe('with the real driver', () => {
  real.useRealDriver();

  it.each([
    ['is about to expire', 1],
    ['has expired before the start', -1],
  ])('has metrics for the certificate of a node that %s', async (_, days) => {
    const authority = CertificateAuthority.create(temporaryDirectory(), 'CA');
    const server = authority.issueClient('node', 'node.test', { usage: 'serverAuth', days });
    const cert = readFileSync(server.certificate);
    await real.replaceNode({ tls: { cert, key: readFileSync(server.key) } });
    await real.init({ tls: { ca: authority.certificate, server_names: ['node.test'] } });
    service = real.app.get(NodeCertificatesService);
    const { from, to } = parseValidity(new X509Certificate(cert));
    const metric = (name: string) => register.getSingleMetricAsString(`kask_tls_${name}_seconds`);
    await eventually(async () => {
      expect(await metric('expiry_timestamp')).toContain(`{file="cassandra_node"} ${to / 1_000}`);
      expect(await metric('lifetime')).toContain(`{file="cassandra_node"} ${(to - from) / 1_000}`);
    }, 30_000);
  });
});
