import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { Agent, get } from 'node:https';
import { connect, createSecureContext } from 'node:tls';
import { imageRuntime } from '../../../bench/peers.js';
import { APP_PERMISSIONS, postAs, readPems } from '../../harness/http/certificate-shapes.js';
import { CertificateAuthority, type KeyPair } from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { nodeRelease, RELEASES } from '../../harness/system/node-release.js';
import { residentMib } from '../../harness/system/process-memory.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// How Kask reads client certificates, on the oldest and the newest supported release of Node.js.

jest.setTimeout(300_000);
afterEach(() => KaskProcess.killAll());

const HANDSHAKES = 1_000;

const authority = CertificateAuthority.create(temporaryDirectory(), 'Root');
const server = authority.issueServer('server', { addresses: ['127.0.0.1'] });
const client = authority.issueClient('app');
// With this certificate in the chain, a leak of the chain costs about 60 MiB in HANDSHAKES.
const padding = authority.issueClient('padding', 'padding', { names: ['a'.repeat(30_000)] });
const secureContext = createSecureContext({
  ca: readFileSync(authority.certificate),
  cert: Buffer.concat([client, padding].map(({ certificate }) => readFileSync(certificate))),
  key: readFileSync(client.key),
});

async function shakeHands(url: string): Promise<void> {
  const agent = new Agent({ secureContext, maxCachedSessions: 0 });
  for (let i = 0; i < HANDSHAKES; i++) {
    const status = await new Promise((resolve, reject) =>
      get(url, { agent }, (response) => resolve(response.resume().statusCode)).on('error', reject),
    );
    expect(status).toBe(404);
  }
}

async function start(release: string, client_auth = 'optional'): Promise<KaskProcess> {
  const [node, { options }] = await Promise.all([nodeRelease(release), imageRuntime()]);
  const { certificate: cert, key } = server;
  const tls = { cert, key, client_ca: authority.certificate, client_auth };
  const management = { listen_address: '127.0.0.1', listen_port: 0 };
  return KaskProcess.start(
    { storage: 'embedded', tls, authorization: APP_PERMISSIONS, management },
    { under: [node], env: { NODE_OPTIONS: options } },
  );
}

it.each(RELEASES)(
  'memory stays flat over handshakes of a client that sends a chain, on Node.js %s',
  async (release) => {
    const kask = await start(release);
    await shakeHands(kask.url('key'));
    const before = residentMib([kask.pid]);
    await shakeHands(kask.url('key'));
    const growthMib = residentMib([kask.pid]) - before;
    process.stdout.write(`${Math.round(growthMib)} MiB more on Node.js ${release}\n`);
    expect(growthMib).toBeLessThan(30);
  },
);

it.each(RELEASES)('a missing certificate counts as a refused one on Node.js %s', async (release) => {
  const kask = await start(release, 'required');
  await new Promise((resolve) => get(kask.url('key'), { rejectUnauthorized: false }).on('error', resolve));
  await kask.waitForLog(({ msg }) => msg === 'TLS handshake failed');
  const metrics = await (await fetch(`${kask.management}/metrics`)).text();
  expect(metrics).toContain('kask_http_connections_closed_total{reason="client_certificate"} 1\n');
});

describe.each(RELEASES)('a certificate that Node.js %s cannot convert', (release) => {
  const identityOf = ({ certificate: cert, key }: KeyPair) => ({ cert, key });

  it('does not disturb a revocation if a stranger shows it', async () => {
    const kask = await start(release);
    const stranger = CertificateAuthority.create(temporaryDirectory(), 'Stranger');
    const options = { host: '127.0.0.1', port: Number(new URL(kask.origin).port), rejectUnauthorized: false };
    const closes: Promise<unknown>[] = [];
    for (const unprintable of ['subject', 'usage'] as const) {
      const pems = readPems(identityOf(stranger.issueClient('app', 'app', { unprintable })));
      const socket = connect({ ...options, ...pems });
      socket.write('GET /healthz HTTP/1.1\r\nHost: kask\r\n\r\n');
      await once(socket, 'data');
      closes.push(once(socket.resume(), 'close'));
    }
    writeFileSync(kask.configFile, readFileSync(kask.configFile, 'utf8').replace('app:', 'other:'));
    await kask.waitForLog(({ msg }) => msg === 'authorization reloaded');
    await Promise.all(closes);
    expect(await postAs(kask.url('key'), identityOf(client))).toBe(403);
  });

  it('is logged with its name and issuer if it is refused', async () => {
    const kask = await start(release, 'required');
    for (const unprintable of ['subject', 'usage'] as const) {
      const stranger = CertificateAuthority.create(temporaryDirectory(), unprintable);
      await postAs(kask.url('key'), identityOf(stranger.issueClient('odd', 'odd', { unprintable })));
      const line = await kask.waitForLog(({ issuer }) => issuer === `CN=${unprintable}`);
      expect(line).toMatchObject({ msg: 'TLS handshake failed', certificate: 'DNS:odd', peer: '127.0.0.1' });
    }
    expect(await postAs(kask.url('key'), identityOf(client))).toBe(201);
  });

  it('does not end the process if it is trusted', async () => {
    const kask = await start(release);
    await postAs(
      kask.url('key'),
      identityOf(authority.issueClient('odd', 'odd', { unprintable: 'subject' })),
    );
    expect(await postAs(kask.url('key'), identityOf(client))).toBe(201);
  });
});
