import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { TLSSocket } from 'node:tls';
import { CertificateAuthority, createCertificates, type KeyPair } from '../../harness/http/certificates.js';
import { joinCertificates } from '../../harness/http/chain-renewals.js';
import { pemPair } from '../../harness/http/forwarded-certificate.js';
import { section } from '../../harness/monitoring/documented-metrics.js';
import { scrape } from '../../harness/monitoring/metrics.js';
import { Application } from '../../harness/service/application.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

const HEADER = 'x-forwarded-client-cert';
const JOBS = 'spiffe://prod/job-*';
const LAST_USED = 'kask_client_certificate_last_used_timestamp_seconds';
const EXPIRY = 'kask_client_certificate_expiry_timestamp_seconds';

const server = createCertificates({ addresses: ['127.0.0.1'] });
const createRoot = (name: string) => CertificateAuthority.createWithKeyIds(temporaryDirectory(), name);
const [old, next] = [createRoot('Clients'), createRoot('Clients')];
const odd = createRoot(`${'x'.repeat(300)} "Zoë", Inc. \\ a+b`);
const tls = {
  cert: server.serverCertificate,
  key: server.serverKey,
  client_ca: joinCertificates([old, next, odd]),
  client_auth: 'required',
};
const management = { listen_address: '127.0.0.1', listen_port: 0 };
const authorization = { clients: { web: { may: ['read'] }, [JOBS]: { may: ['read'] } }, proxies: ['proxy'] };
const [web, proxy] = [old.issueClient('web'), old.issueClient('proxy')];

let kask: Application;
afterEach(() => jest.restoreAllMocks());

interface Options {
  /** A certificate to forward, or the text of the header. */
  forwarded?: KeyPair | string;
  agent?: Agent;
  path?: string;
}

/** Reads an absent session with TLS. */
function get(pair: KeyPair | undefined, { forwarded, agent, path = kask.path('key') }: Options = {}) {
  const options = {
    ca: readFileSync(server.ca),
    ...(pair && { cert: readFileSync(pair.certificate), key: readFileSync(pair.key) }),
    headers: forwarded ? { [HEADER]: typeof forwarded === 'string' ? forwarded : headerOf(forwarded) } : {},
    agent: agent ?? false,
  };
  return new Promise<{ status?: number; isResumed: boolean; isKept: boolean }>((resolve, reject) => {
    const sent = request(kask.origin + path, options, (response) => {
      const isResumed = (response.socket as TLSSocket).isSessionReused();
      response
        .resume()
        .on('end', () => resolve({ status: response.statusCode, isResumed, isKept: sent.reusedSocket }));
    });
    sent.on('error', reject).end();
  });
}

const headerOf = ({ certificate }: KeyPair) => pemPair('Cert', certificate);
const expiryOf = ({ certificate }: KeyPair) =>
  Date.parse(new X509Certificate(readFileSync(certificate)).validTo) / 1_000;
const labels = (client: string, { keyId }: CertificateAuthority) =>
  `client="${client}",issuer="CN=Clients",issuer_key_id="${keyId}"`;

/** Returns the values of a metric by the text of their labels. */
async function series(name: string): Promise<Record<string, number>> {
  const samples = (await scrape(kask)).matchAll(new RegExp(`^${name}\\{(.*)\\} (.*)$`, 'gm'));
  return Object.fromEntries([...samples].map(([, text = '', value]) => [text, Number(value)]));
}

describe('the metrics of client certificates', () => {
  it('show the first expiry for each entry and issuer, also if two issuers have one name', async () => {
    kask = await Application.start({ tls, management, authorization });
    const renewed = next.issueClient('web');
    const jobs = [5, 3, 4].map((days) =>
      old.issueClient(`job-${days}`, 'job', { uris: [`spiffe://prod/job-${days}`], days }),
    );
    for (const pair of [web, renewed, ...jobs]) expect(await get(pair)).toMatchObject({ status: 404 });
    expect(await get(old.issueClient('stranger'))).toMatchObject({ status: 403 });
    expect(await series(EXPIRY)).toEqual({
      [labels('web', old)]: expiryOf(web),
      [labels('web', next)]: expiryOf(renewed),
      [labels(JOBS, old)]: expiryOf(jobs[1]!),
    });
    const lifetimes = await series('kask_client_certificate_lifetime_seconds');
    expect(lifetimes[labels(JOBS, old)]! / 86_400).toBeCloseTo(33);
    for (const metric of section('Client certificates')) {
      const [first = ''] = Object.keys(await series(metric.name));
      expect(first.match(/\w+(?==")/g)).toEqual(metric.labels);
    }
  });

  it.each([
    ['a kept connection', true, { isKept: true }],
    ['a resumed session', false, { isResumed: true }],
  ])('follow the requests of %s, and end an hour after the last one', async (_, keepAlive, expected) => {
    kask = await Application.start({ tls, management, authorization });
    const agent = new Agent({ keepAlive });
    await get(web, { agent });
    const later = Date.now() + 1_800_000;
    const clock = jest.spyOn(Date, 'now').mockReturnValue(later);
    expect(await get(web, { agent })).toMatchObject(expected);
    agent.destroy();
    expect(await series(LAST_USED)).toEqual({ [labels('web', old)]: later / 1_000 });
    clock.mockReturnValue(later + 3_600_001);
    expect(await series(LAST_USED)).toEqual({});
  });

  it('show a proxy and its clients', async () => {
    kask = await Application.start({ tls, management, authorization });
    const forwarded = next.issueClient('web');
    await get(proxy, { forwarded });
    expect(await series(EXPIRY)).toEqual({
      [labels('proxy', old)]: expiryOf(proxy),
      [labels('web', next)]: expiryOf(forwarded),
    });
  });

  it('show a health check that needs its certificate', async () => {
    kask = await Application.start({ tls, management, authorization });
    await get(old.issueClient('balancer'), { path: '/healthz/live' });
    expect(Object.keys(await series(EXPIRY))).toEqual([labels('(unlisted)', old)]);
  });

  it('show verified certificates without authentication, but none that a client forwards', async () => {
    kask = await Application.start({ tls, management, authentication: 'none' });
    await get(web);
    await get(web, { forwarded: next.issueClient('web') });
    expect(Object.keys(await series(EXPIRY))).toEqual([labels('(unlisted)', old)]);
  });

  it('show the clients of a sidecar without authentication, but not those of the management port', async () => {
    kask = await Application.start({ management, authentication: 'none' });
    await kask.http.get(kask.path('key')).set(HEADER, headerOf(web)).expect(404);
    await fetch(`${kask.management}/healthz/live`, {
      headers: { [HEADER]: headerOf(next.issueClient('web')) },
    });
    expect(Object.keys(await series(EXPIRY))).toEqual([labels('(unlisted)', old)]);
  });

  it('shorten and escape the name of an issuer, alike for direct and forwarded certificates', async () => {
    kask = await Application.start({ tls, management, authorization });
    await get(odd.issueClient('web'));
    await get(proxy, { forwarded: odd.issueClient('web') });
    expect(Object.keys(await series(EXPIRY)).filter((each) => each.includes('"web"'))).toEqual([
      `client="web",issuer="${'x'.repeat(182)} \\"Zoë\\", Inc. \\\\ a+b",issuer_key_id="${odd.keyId}"`,
    ]);
  });

  it('need one conversion of the certificate for each connection', async () => {
    kask = await Application.start({ tls, management, authorization });
    const conversions = jest.spyOn(TLSSocket.prototype, 'getPeerCertificate');
    await get(web);
    const ofServer = (conversions.mock.contexts as TLSSocket[]).filter(
      (socket) => 'server' in socket && socket.server,
    );
    expect(ofServer).toHaveLength(1);
  });
});

describe('the log line of a refused client', () => {
  const issuer = 'CN=Clients';
  const refusal = () => kask.logs().findLast(({ msg }) => msg === 'client refused');
  beforeAll(async () => {
    kask = await Application.start({ tls: { ...tls, client_auth: 'optional' }, authorization });
  });

  it('has the issuer, and no reason if the client only lacks a permission', async () => {
    await get(old.issueClient('stranger'));
    expect(refusal()).toMatchObject({ identity: 'stranger', issuer, status: 403 });
    expect(refusal()).not.toHaveProperty('reason');
  });

  it.each<[string, KeyPair | undefined, Options['forwarded'], object]>([
    ['has sent no trusted certificate', undefined, undefined, { status: 401 }],
    ['(CERT_HAS_EXPIRED)', old.issueClient('late', 'web', { days: -1 }), undefined, { identity: 'none' }],
    ['identifies no client', old.issueClient('nameless', 'web', { names: [] }), undefined, { issuer }],
    [`${HEADER} is missing`, proxy, undefined, { identity: 'proxy', status: 403 }],
    [`${HEADER} has no readable certificate`, proxy, 'URI=spiffe://a/b', { identity: 'none' }],
    [`${HEADER} is ignored`, old.issueClient('gateway'), web, { identity: 'gateway' }],
    ['has expired', proxy, old.issueClient('late-too', 'web', { days: -1 }), { identity: 'web', issuer }],
  ])('says "%s"', async (reason, pair, forwarded, fields) => {
    await get(pair, { forwarded });
    expect(refusal()).toMatchObject({ ...fields, reason: expect.stringContaining(reason) as string });
  });
});
