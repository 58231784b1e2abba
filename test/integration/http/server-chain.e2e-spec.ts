import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, get } from 'node:https';
import type { AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import { ValidationReport } from '../../../src/config/reader/validation-report.js';
import type { TlsSettings } from '../../../src/config/settings.js';
import { certificateBlocks } from '../../../src/config/tls/certificates.js';
import { serverContextOptions } from '../../../src/config/tls/tls-context.js';
import { readTlsFiles } from '../../../src/config/tls/tls-files.js';
import { SiteIssuer } from '../../harness/guides/site-issuer.js';
import { chainRenewals, joinCertificates, tlsSettingsFor } from '../../harness/http/chain-renewals.js';
import { metric } from '../../harness/monitoring/metrics.js';
import { Application } from '../../harness/service/application.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(60_000);

const ACCEPTED = { curl: true, node: true };
const REFUSED = { curl: false, node: false };
/** The exit codes of curl for a chain that it cannot verify. A wrong signature gives the first. */
const CURL_UNVERIFIED = [35, 60];

/** Returns whether each client accepts the certificate of the server. */
async function askClients(url: string, caFile: string): Promise<typeof ACCEPTED> {
  const curl = await promisify(execFile)('curl', [
    '--silent',
    '--noproxy',
    '*',
    '--cacert',
    caFile,
    url,
  ]).then(
    () => true,
    (error: Error & { code: number }) =>
      CURL_UNVERIFIED.includes(error.code) ? false : Promise.reject(error),
  );
  const node = await new Promise<boolean>((resolve) => {
    const options = { ca: readFileSync(caFile), allowPartialTrustChain: true, agent: false };
    get(url, options, (response) => resolve(response.resume().statusCode === 200)).on('error', () =>
      resolve(false),
    );
  });
  return { curl, node };
}

/** Serves the files as Kask does after a start, which loads every chain. */
async function askClientsAbout(tls: TlsSettings, caFile: string): Promise<typeof ACCEPTED> {
  const files = readTlsFiles(tls, new ValidationReport())!;
  const server = createServer(serverContextOptions(files, tls), (_, response) => response.end());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  try {
    return await askClients(`https://127.0.0.1:${(server.address() as AddressInfo).port}/`, caFile);
  } finally {
    server.close();
  }
}

// src/config/tls/server-chain.spec.ts has the verdicts of Kask.
describe.each([false, true])('with key identifiers: %j, curl and Node.js agree with Kask', (hasKeyIds) => {
  it.each(chainRenewals(hasKeyIds))('about %s', async (_, { before, after, trusted, clientCa, fault }) => {
    const caFile = joinCertificates(trusted);
    expect(await askClientsAbout(tlsSettingsFor(before, clientCa), caFile)).toEqual(ACCEPTED);
    expect(await askClientsAbout(tlsSettingsFor(after, clientCa), caFile)).toEqual(
      fault ? REFUSED : ACCEPTED,
    );
  });
});

it('keeps serving after a renewal with the plain output of cfssl, and loads it with its intermediate', async () => {
  const [issuer, directory] = [new SiteIssuer(), temporaryDirectory()];
  const { certificate: cert, key, ca } = issuer.issue(directory, 'server', ['127.0.0.1']);
  const management = { listen_address: '127.0.0.1', listen_port: 0 };
  const tls = { cert, key, client_ca: issuer.root, client_auth: 'optional' };
  const kask = await Application.start({ tls, management, authentication: 'none' });
  const url = `${kask.origin}/healthz/live`;

  issuer.issue(directory, 'server', ['127.0.0.1']);
  writeFileSync(cert, certificateBlocks(readFileSync(cert, 'utf8'))[0]!);
  expect(await kask.waitForLog(({ level }) => level === 'ERROR', 30_000)).toMatchObject({
    reasons: [expect.stringContaining('tls.cert lacks the certificate of CN=Site intermediate')],
  });
  expect(await metric(kask, 'kask_reload_refused')).toBe(1);
  expect(await askClients(url, ca)).toEqual(ACCEPTED);
  expect(await askClientsAbout({ cert, key }, ca)).toEqual(REFUSED);

  appendFileSync(cert, readFileSync(issuer.intermediate));
  await kask.waitForLog(({ msg }) => msg === 'TLS files reloaded', 30_000);
  expect(await metric(kask, 'kask_reload_refused')).toBe(0);
  expect(await askClients(url, ca)).toEqual(ACCEPTED);
});
