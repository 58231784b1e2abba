import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { Gauge } from 'prom-client';
import { CertificateAuthority } from '../../../../../test/harness/http/certificates.js';
import { eventually } from '../../../../../test/harness/poll.js';
import { temporaryDirectory } from '../../../../../test/harness/system/temporary-directory.js';
import { Settings } from '../../../../config/settings.js';
import { cassandraTlsOptions } from './client-options.js';
import { CHECK_INTERVAL_MS, NodeCertificatesService } from './node-certificates.service.js';

/** The root expires in two days, before most certificates of these tests. */
const root = CertificateAuthority.create(temporaryDirectory(), 'Root');
const newGauge = () => new Gauge({ name: 'gauge', help: 'gauge', labelNames: ['file'], registers: [] });

let nodes: Server[];
let port: number;
let expiries: Gauge<'file'>;
let service: NodeCertificatesService;

beforeEach(() => {
  [nodes, port, expiries] = [[], 0, newGauge()];
  jest.useFakeTimers({ advanceTimers: true, doNotFake: ['Date', 'nextTick', 'performance'] });
});
afterEach(() => {
  service.onApplicationShutdown();
  jest.runOnlyPendingTimers();
  jest.useRealTimers();
  for (const node of nodes) node.close();
});

/** Returns a key, and a chain of its certificate and the issuer's. */
function validFor(days: number, issuer = root) {
  const { certificate, key } = issuer.issueClient('node', 'node', { usage: 'serverAuth', days });
  const chain = [certificate, issuer.certificate].map((file) => readFileSync(file, 'utf8'));
  return { cert: chain.join('\n'), key: readFileSync(key) };
}

async function addNode<T extends Server>(node: T): Promise<T> {
  nodes.push(node);
  await once(node.listen(port, `127.0.0.${nodes.length}`), 'listening');
  ({ port } = node.address() as AddressInfo);
  return node;
}

function start({ enable_host_verification = true } = {}) {
  const settings = new Settings();
  Object.assign(settings.cassandra, { port, tls: { ca: root.certificate, enable_host_verification } });
  const nodeAddresses = jest.fn().mockResolvedValue(nodes.map((_, i) => `127.0.0.${i + 1}`));
  service = new NodeCertificatesService(
    settings,
    { nodeAddresses, tlsOptions: () => cassandraTlsOptions(settings.cassandra) },
    expiries,
    newGauge(),
  );
  service.onApplicationBootstrap();
  return { nodeAddresses };
}

const untilDaysLeft = (days: number) =>
  eventually(async () => {
    const [expiry] = (await expiries.get()).values;
    expect((expiry!.value - Date.now() / 1_000) / 86_400).toBeCloseTo(days, 1);
  }, 30_000);

it('reports the certificate that expires first, and not the root', async () => {
  for (const days of [50, 5, 20]) await addNode(createTlsServer(validFor(days)));
  start();
  await untilDaysLeft(5);
});

it('reports an intermediate authority that a node presents', async () => {
  await addNode(createTlsServer(validFor(50, root.issueAuthority('Intermediate', { days: 7 }))));
  start();
  await untilDaysLeft(7);
});

it('reports an expired certificate, and then its renewal', async () => {
  const node = await addNode(createTlsServer(validFor(-1)));
  start();
  await untilDaysLeft(-1);
  node.setSecureContext(validFor(90));
  jest.advanceTimersByTime(CHECK_INTERVAL_MS);
  await untilDaysLeft(90);
});

it('skips nodes that hang, close the connection or are down', async () => {
  await addNode(createServer(() => jest.advanceTimersByTime(CHECK_INTERVAL_MS)));
  await addNode(createServer((socket) => socket.resume().end()));
  (await addNode(createServer())).close();
  await addNode(createTlsServer(validFor(5)));
  start();
  await untilDaysLeft(5);
});

it('checks no node without verification, because an expiry then does no harm', () => {
  expect(start({ enable_host_verification: false }).nodeAddresses).not.toHaveBeenCalled();
});
