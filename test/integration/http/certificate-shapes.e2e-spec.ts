import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { promisify } from 'node:util';
import { runPhp } from '../../harness/clients/php.js';
import {
  APP_PERMISSIONS,
  createShape,
  type Identity,
  postAs,
  readPems,
  SHAPE_NAMES,
  type ShapedFiles,
} from '../../harness/http/certificate-shapes.js';
import { ChartRelease } from '../../harness/kubernetes/chart-release.js';
import { EnvoyProcess } from '../../harness/kubernetes/envoy.js';
import { fetchHelm } from '../../harness/kubernetes/helm.js';
import { type MediaWikiRelease, mediaWikiRelease } from '../../harness/mediawiki/release.js';
import { eventually } from '../../harness/poll.js';
import { REPOSITORY } from '../../harness/repository.js';
import { Application } from '../../harness/service/application.js';
import { freePorts } from '../../harness/system/free-ports.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(60_000);

const PAGE = path.join(REPOSITORY, 'test/harness/clients/php-connection-page.php');
const HELM_TEST = path.join(REPOSITORY, 'charts/kask/files/session-test.cjs');

let mediaWiki: MediaWikiRelease;
let envoy: EnvoyProcess | undefined;

// Downloads the programs the first time.
beforeAll(async () => {
  [mediaWiki] = await Promise.all([mediaWikiRelease(), fetchHelm(), EnvoyProcess.fetch()]);
}, 300_000);
afterEach(async () => {
  jest.restoreAllMocks();
  await envoy?.stop();
});

/** Starts Kask behind the sidecar of the chart. Returns the URL of a session. */
async function startSidecar(ca: string, { cert, key }: Identity): Promise<string> {
  const kask = await Application.start({ authorization: APP_PERMISSIONS });
  const [port, telemetry, admin] = await freePorts(3);
  const release = new ChartRelease({
    mesh: {
      enabled: true,
      client_auth: 'required',
      existingSecret: 'tls',
      public_port: port,
      upstream_local_port: Number(new URL(kask.origin).port),
      telemetry: { port: telemetry },
      admin: { port: admin },
    },
  });
  const directory = temporaryDirectory();
  release.mount(
    directory,
    { tls: readPems({ 'tls.crt': cert, 'tls.key': key, 'ca.crt': ca }) },
    release.sidecar,
  );
  envoy = await EnvoyProcess.start(path.join(directory, 'etc/envoy/envoy.yaml'));
  return `https://127.0.0.1:${port}${kask.path('key')}`;
}

// test/e2e/access/certificate-shapes.e2e-spec.ts has the other readers.
describe.each(SHAPE_NAMES)('certificates with %s', (shape) => {
  let files: ShapedFiles;
  beforeAll(() => (files = createShape(shape)));

  async function serve(identity: Identity): Promise<string> {
    const tls = { ...identity, client_ca: files.clientCa, client_auth: 'required' };
    return (await Application.start({ tls, authorization: APP_PERMISSIONS })).url('');
  }

  it.each(['PHP client', 'MediaWiki extension'])(
    'connect the %s to Kask, but to no stranger',
    async (client) => {
      const write = (url: string) => {
        const input = { client, options: { url, ca: files.ca, ...files.client }, steps: ['write'] };
        const env = { MW_INSTALL_PATH: mediaWiki.directory };
        return runPhp([PAGE, JSON.stringify(input)], { program: mediaWiki.php, env });
      };
      expect(await write(await serve(files.server))).toBe('ok');
      expect(await write(await serve(files.stranger.server))).toContain('SSL peer certificate');
    },
  );

  it('connect helm test to Kask, but to no stranger', async () => {
    const CERTIFICATES = temporaryDirectory();
    const secret = { 'ca.crt': files.ca, 'tls.crt': files.client.cert, 'tls.key': files.client.key };
    for (const [name, file] of Object.entries(secret)) copyFileSync(file, path.join(CERTIFICATES, name));
    const run = (KASK_URL: string) =>
      promisify(execFile)(process.execPath, [HELM_TEST], { env: { KASK_URL, CERTIFICATES } });
    await run(await serve(files.server));
    await expect(run(await serve(files.stranger.server))).rejects.toThrow('issuer certificate');
  });

  it('identify a client behind the sidecar, but no stranger', async () => {
    const url = await startSidecar(files.ca, files.server);
    expect(await postAs(url, files.client)).toBe(201);
    expect(await postAs(url, files.stranger.client)).toBe('refused');
  });

  // The exporter of OpenTelemetry reads the files itself, and needs the root.
  const outcome = shape === 'an intermediate authority alone' ? 'UNABLE_TO_GET_ISSUER_CERT' : 'success';
  it(`end an export of traces with ${outcome}`, async () => {
    let received: string | undefined;
    const tls = { ...readPems({ ca: files.clientCa, ...files.server }), requestCert: true };
    const collector = createServer(tls, (request, response) => {
      received = 'success';
      request.resume().once('end', () => response.end('{}'));
    });
    await once(collector.listen(0, '127.0.0.1'), 'listening');
    jest.replaceProperty(process, 'env', {
      ...process.env,
      OTEL_BSP_SCHEDULE_DELAY: '1',
      OTEL_EXPORTER_OTLP_CERTIFICATE: files.ca,
      OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE: files.client.cert,
      OTEL_EXPORTER_OTLP_CLIENT_KEY: files.client.key,
    });
    try {
      const endpoint = `https://127.0.0.1:${(collector.address() as AddressInfo).port}`;
      const kask = await Application.start({ tracing: { endpoint, sample_ratio: 1 } });
      await kask.http.get(kask.path('key'));
      const failure = () => kask.logs().find(({ msg }) => msg === 'traces cannot be exported')?.reason;
      await eventually(() => expect(received ?? failure()).toBe(outcome), 15_000);
      await kask.stop();
    } finally {
      collector.close().closeAllConnections();
    }
  });
});
