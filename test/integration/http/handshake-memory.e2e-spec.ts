import { readFileSync } from 'node:fs';
import { Agent, get } from 'node:https';
import { createSecureContext } from 'node:tls';
import { imageRuntime } from '../../../bench/peers.js';
import { APP_PERMISSIONS } from '../../harness/http/certificate-shapes.js';
import { CertificateAuthority } from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { nodeRelease } from '../../harness/system/node-release.js';
import { residentMib } from '../../harness/system/process-memory.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(300_000);
afterEach(() => KaskProcess.killAll());

/** The supported releases whose `getPeerX509Certificate` leaks. */
const RELEASES = ['20.20.2', '22.24.0'];
const HANDSHAKES = 500;

const authority = CertificateAuthority.create(temporaryDirectory(), 'Root');
const server = authority.issueServer('server', { addresses: ['127.0.0.1'] });
const client = authority.issueClient('app');
// With this certificate in the chain, a leak of the chain costs about 60 MiB in HANDSHAKES.
const padding = authority.issueClient('padding', 'padding', { names: ['a'.repeat(60_000)] });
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

it.each(RELEASES)(
  'memory stays flat over handshakes of a client that sends a chain, on Node.js %s',
  async (release) => {
    const [node, { options }] = await Promise.all([nodeRelease(release), imageRuntime()]);
    const { certificate: cert, key } = server;
    const tls = { cert, key, client_ca: authority.certificate, client_auth: 'required' };
    const kask = await KaskProcess.start(
      { storage: 'embedded', tls, authorization: APP_PERMISSIONS },
      { under: [node], env: { NODE_OPTIONS: options } },
    );
    await shakeHands(kask.url('key'));
    const before = residentMib([kask.pid]);
    await shakeHands(kask.url('key'));
    const growthMib = residentMib([kask.pid]) - before;
    process.stdout.write(`${Math.round(growthMib)} MiB more on Node.js ${release}\n`);
    expect(growthMib).toBeLessThan(30);
  },
);
