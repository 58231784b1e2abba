import { execFileSync, spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import type { OutgoingHttpHeaders } from 'node:http';
import { Agent, request, type RequestOptions } from 'node:https';
import path from 'node:path';
import type { TLSSocket } from 'node:tls';
import { listingOf } from '../../harness/guides/manual-blocks.js';
import { SiteIssuer } from '../../harness/guides/site-issuer.js';
import type { KeyPair } from '../../harness/http/certificates.js';
import { pemPair } from '../../harness/http/forwarded-certificate.js';
import { scrape } from '../../harness/monitoring/metrics.js';
import { eventually } from '../../harness/poll.js';
import { Application } from '../../harness/service/application.js';
import { freePort } from '../../harness/system/free-ports.js';
import { ProcessReaper } from '../../harness/system/process-reaper.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// Runs the line below "The forwarded certificate" in docs/run/security.md.

jest.setTimeout(60_000);

const HEADER = 'x-forwarded-client-cert';
const directory = temporaryDirectory();
const reaper = new ProcessReaper(directory);
const issuer = new SiteIssuer();
const issue = (name: string) => issuer.issue(path.join(directory, name), 'client', [name]);
const [writer, reader] = [issue('writer'), issue('reader')];
const FORGED = pemPair('Cert', writer.certificate);

let kask: Application;
let port: number;

interface Options extends Pick<RequestOptions, 'agent' | 'maxVersion'> {
  headers?: OutgoingHttpHeaders;
}

/** Writes a session through HAProxy. */
function post(pair: KeyPair | undefined, given: Options = {}) {
  const own = pair && { cert: readFileSync(pair.certificate), key: readFileSync(pair.key) };
  const options = { method: 'POST', agent: false, ca: readFileSync(issuer.root), ...own, ...given };
  return new Promise<{ status?: number; isResumed: boolean }>((resolve, reject) => {
    request(`https://127.0.0.1:${port}${kask.path('key')}`, options, (response) => {
      const isResumed = (response.socket as TLSSocket).isSessionReused();
      response.resume().on('end', () => resolve({ status: response.statusCode, isResumed }));
    })
      .on('error', reject)
      .end('value');
  });
}

beforeAll(async () => {
  kask = await Application.start({
    authorization: { clients: { writer: { may: ['write'] }, reader: { may: ['read'] } } },
    management: { listen_address: '127.0.0.1', listen_port: 0 },
  });
  port = await freePort();
  const server = issuer.issue(path.join(directory, 'server'), 'server', ['127.0.0.1']);
  const [pem, file] = [path.join(directory, 'haproxy.pem'), path.join(directory, 'haproxy.cfg')];
  writeFileSync(pem, Buffer.concat([readFileSync(server.certificate), readFileSync(server.key)]));
  const lines = [
    'global',
    'maxconn 100',
    'listen kask',
    'mode http',
    ...['connect', 'client', 'server'].map((name) => `timeout ${name} 1m`),
    // Unlike the guide's `verify required`, this lets a client without a certificate reach the line.
    `bind 127.0.0.1:${port} ssl crt ${pem} ca-file ${issuer.root} verify optional`,
    listingOf('security.md', 'The forwarded certificate', 'haproxy'),
    `server kask ${new URL(kask.origin).host}`,
  ];
  writeFileSync(file, `${lines.join('\n')}\n`);
  reaper.watch([spawn('/usr/sbin/haproxy', ['-f', file], { stdio: ['ignore', 'ignore', 'inherit'] }).pid!]);
  await eventually(() => post(writer));
});
afterAll(() => reaper.finish());

describe('behind HAProxy', () => {
  it.each(['TLSv1.2', 'TLSv1.3'] as const)(
    'each client has its own permissions, also in a resumed session of %s',
    async (maxVersion) => {
      const options = { agent: new Agent(), maxVersion };
      const results = [];
      for (const pair of [writer, reader, writer, reader]) results.push(await post(pair, options));
      expect(results).toEqual([
        { status: 201, isResumed: false },
        { status: 403, isResumed: false },
        { status: 201, isResumed: true },
        { status: 403, isResumed: true },
      ]);
    },
  );

  it.each<[string, OutgoingHttpHeaders]>([
    ['once', { [HEADER]: FORGED }],
    ['twice, in upper case', { [HEADER.toUpperCase()]: [FORGED, FORGED] }],
    ['as a hop-by-hop header', { [HEADER]: FORGED, connection: HEADER }],
  ])('a client gains nothing by sending the header %s', async (_, headers) => {
    expect(await post(reader, { headers })).toMatchObject({ status: 403 });
    expect(await post(undefined, { headers })).toMatchObject({ status: 401 });
  });

  it('the forged header works without HAProxy', async () => {
    await kask.http.post(kask.path('key')).set(HEADER, FORGED).send('value').expect(201);
  });

  it('the metrics have the key identifier that openssl shows for the issuer', async () => {
    const args = ['x509', '-noout', '-ext', 'subjectKeyIdentifier', '-in', issuer.intermediate];
    const keyId = String(execFileSync('openssl', args)).trim().split(/\s/).at(-1);
    expect(await scrape(kask)).toContain(
      `{client="writer",issuer="CN=Site intermediate",issuer_key_id="${keyId}"}`,
    );
  });
});
