import { readFileSync, writeFileSync } from 'node:fs';
import { Agent, get } from 'node:https';
import type { TLSSocket } from 'node:tls';
import { CertificateAuthority, createCertificates } from '../../harness/http/certificates.js';
import { EnvoyProcess } from '../../harness/kubernetes/envoy.js';
import { fetchHelm } from '../../harness/kubernetes/helm.js';
import { writeSidecar } from '../../harness/kubernetes/sidecar.js';
import { eventually } from '../../harness/poll.js';
import { Application } from '../../harness/service/application.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(60_000);
/** The lifetime of the certificates that expire during a test, in days. */
const BRIEF = 5 / 86_400;
const PERMISSIONS = { authorization: { clients: { app: { may: ['read'] } } } };

const root = CertificateAuthority.create(temporaryDirectory(), 'Root');
const server = createCertificates({ addresses: ['127.0.0.1'] });
let envoy: EnvoyProcess | undefined;

// Downloads Helm and Envoy the first time.
beforeAll(() => Promise.all([fetchHelm(), EnvoyProcess.fetch()]), 300_000);
afterEach(() => envoy?.stop());

/**
 * Starts the chart's sidecar as another site might configure it: it resumes TLS sessions, and forwards
 * `details`. Returns the URL of an absent session.
 */
async function startProxy(kask: Application, details: string): Promise<string> {
  const { file, port } = await writeSidecar({
    client_auth: 'required',
    upstreamPort: Number(new URL(kask.origin).port),
    certificates: { ...server, ca: root.certificate },
  });
  const config = readFileSync(file, 'utf8')
    .replaceAll(/^ *(disable_\w+_session_resumption|session_timeout): .*\n/gm, '')
    .replace(/(?<=set_current_client_cert_details: ).*/, details);
  writeFileSync(file, config);
  envoy = await EnvoyProcess.start(file);
  return `https://127.0.0.1:${port}${kask.path('key')}`;
}

/** Returns a client that keeps its connection, and one that resumes its TLS session on new connections. */
function clientsOf(issuer: CertificateAuthority, days?: number): Agent[] {
  const { certificate, key } = issuer.issueClient('app', 'app', { days });
  const cert = [certificate, issuer.certificate].map((file) => readFileSync(file, 'utf8')).join('');
  const tls = { ca: readFileSync(server.ca), cert, key: readFileSync(key) };
  return [true, false].map((keepAlive) => new Agent({ ...tls, keepAlive }));
}

function read(url: string, agent: Agent): Promise<string> {
  return new Promise((resolve, reject) => {
    const request = get(url, { agent }, (response) => {
      const isResumed = (response.socket as TLSSocket).isSessionReused();
      const connection = request.reusedSocket ? 'kept' : isResumed ? 'resumed' : 'new';
      response.resume().on('end', () => resolve(`${response.statusCode} ${connection}`));
    }).on('error', reject);
  });
}

it.each([
  ['its certificate', PERMISSIONS, '{cert: true}', () => clientsOf(root, BRIEF)],
  ['its certificate, with authentication: none', {}, '{cert: true}', () => clientsOf(root, BRIEF)],
  [
    'its issuer',
    PERMISSIONS,
    '{cert: true, chain: true}',
    () => clientsOf(root.issueAuthority('Brief', { days: BRIEF })),
  ],
])(
  'Kask refuses a client behind Envoy after the expiry of %s',
  async (_, settings, details, createClients) => {
    const kask = await Application.start(settings);
    const url = await startProxy(kask, details);
    const readAll = (agents: Agent[]) => Promise.all(agents.map((agent) => read(url, agent)));
    const clients = createClients();
    expect(await readAll(clients)).toEqual(['404 new', '404 new']);
    await eventually(
      async () => expect(await readAll(clients)).toEqual(['401 kept', '401 resumed']),
      10_000,
      250,
    );
    await kask.waitForLog(
      ({ identity, reason }) => identity === 'app' && String(reason).endsWith('has expired'),
    );
    expect(await readAll(clientsOf(root))).toEqual(['404 new', '404 new']);
  },
);

it('Kask refuses a client if Envoy forwards only its names, which have no dates', async () => {
  const url = await startProxy(await Application.start(PERMISSIONS), '{subject: true, uri: true, dns: true}');
  expect(await read(url, clientsOf(root)[0]!)).toBe('401 new');
});
