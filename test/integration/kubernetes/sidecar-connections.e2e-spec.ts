import { once } from 'node:events';
import { copyFileSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { connect, type ConnectionOptions, type TLSSocket } from 'node:tls';
import {
  CertificateAuthority,
  type Certificates,
  createCertificates,
} from '../../harness/http/certificates.js';
import { EnvoyProcess } from '../../harness/kubernetes/envoy.js';
import { fetchHelm } from '../../harness/kubernetes/helm.js';
import { writeSidecar } from '../../harness/kubernetes/sidecar.js';
import { eventually } from '../../harness/poll.js';
import { Application } from '../../harness/service/application.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(60_000);
const WAIT_MS = 15_000;
/** The times that limit a connection, in the configuration of Envoy. */
const TIMES = /(?<=(?:max_connection_duration|drain_timeout|request_timeout): )\d+(?=s)/g;
/** The tests divide TIMES by this number, so that they take seconds. */
const SPEED = 10;
const REQUEST = 'GET /healthz HTTP/1.1\r\nHost: kask\r\n\r\n';

let certificates: Certificates;
let kask: Application;
let envoy: EnvoyProcess | undefined;
const pem = (file: keyof Certificates) => readFileSync(certificates[file], 'utf8');

// Downloads Helm and Envoy the first time.
beforeAll(async () => {
  await Promise.all([fetchHelm(), EnvoyProcess.fetch()]);
  certificates = createCertificates({ addresses: ['127.0.0.1'] });
  kask = await Application.start();
}, 300_000);
afterEach(() => envoy?.stop());

/** One connection with a client certificate, which the client itself never closes. */
class Client {
  readonly socket: TLSSocket;
  /** The TLS session, which a later connection can resume. */
  session: Buffer | undefined;
  private received = '';

  constructor(options: ConnectionOptions) {
    const tls = { ca: pem('ca'), cert: pem('clientCertificate'), key: pem('clientKey') };
    this.socket = connect({ host: '127.0.0.1', ...tls, ...options })
      .on('session', (session: Buffer) => (this.session = session))
      .on('data', (bytes: Buffer) => (this.received += bytes.toString()))
      .on('error', () => undefined);
  }

  /** Resolves with the response, or with an empty string if Envoy closes the connection instead. */
  async request(): Promise<string> {
    this.received = '';
    this.socket.write(REQUEST);
    await eventually(() => expect(this.received.endsWith('}') || this.socket.closed).toBe(true), WAIT_MS);
    return this.received;
  }

  untilClosed(): Promise<void> {
    return eventually(() => expect(this.socket.closed).toBe(true), WAIT_MS);
  }
}

/** Starts Envoy. Returns its port for clients, the path of its trusted authorities, and the chart's text. */
async function startSidecar(client_auth: string): Promise<{ port: number; ca: string; config: string }> {
  const upstreamPort = Number(new URL(kask.origin).port);
  const { file, port, ca } = await writeSidecar({ client_auth, upstreamPort, certificates });
  const config = readFileSync(file, 'utf8');
  writeFileSync(
    file,
    config.replaceAll(TIMES, (seconds) => String(Number(seconds) / SPEED)),
  );
  envoy = await EnvoyProcess.start(file);
  return { port, ca, config };
}

describe('the sidecar without client certificates', () => {
  it('asks a client to reconnect, and fails none of its requests', async () => {
    const { port } = await startSidecar('none');
    const client = new Client({ port });
    await eventually(async () => {
      expect(await client.request()).toMatch(/^HTTP\/1.1 200.*connection: close/s);
    }, WAIT_MS);
  });

  it('keeps an idle connection for an hour', async () => {
    expect((await startSidecar('none')).config).toContain('drain_timeout: 3600s');
  });
});

describe('the sidecar with client certificates', () => {
  it('limits a connection to the 60 s of the threat model, and then closes it without delay', async () => {
    const { config } = await startSidecar('required');
    expect(config.match(TIMES)?.reduce((sum, seconds) => sum + Number(seconds), 0)).toBe(60);
    expect(config).toContain('delayed_close_timeout: 0s');
  });

  it.each([
    ['an idle connection', REQUEST],
    ['a connection with an unfinished request', REQUEST.slice(0, -2)],
  ])('closes %s', async (_, bytes) => {
    const { port } = await startSidecar('required');
    const client = new Client({ port });
    await once(client.socket, 'secureConnect');
    client.socket.write(bytes);
    await client.untilClosed();
  });

  it.each(['TLSv1.2', 'TLSv1.3'] as const)(
    'locks out a client of a removed authority, also if it tries to resume its %s session',
    async (maxVersion) => {
      const { port, ca } = await startSidecar('required');
      const first = new Client({ port, maxVersion });
      await first.request();
      const resume = () => new Client({ port, maxVersion, session: first.session });
      const client = resume();
      expect(await client.request()).toContain('200 OK');

      // Envoy reloads after a rename, which is how Kubernetes updates a Secret.
      copyFileSync(certificates.strangerCa, `${ca}.new`);
      renameSync(`${ca}.new`, ca);
      await eventually(async () => expect(await client.request()).toBe(''), WAIT_MS);
      await eventually(async () => expect(await resume().request()).toBe(''), WAIT_MS);
    },
  );
});

describe.each(['TLSv1.2', 'TLSv1.3'] as const)(
  'a client that tries to resume its %s session',
  (maxVersion) => {
    it('soon needs a full handshake, and always has its certificate forwarded', async () => {
      const echo = createServer(({ headers }, response) => response.end(JSON.stringify(headers)));
      await once(echo.listen(0, '127.0.0.1').unref(), 'listening');
      const upstreamPort = (echo.address() as AddressInfo).port;
      const { file, port } = await writeSidecar({ client_auth: 'required', upstreamPort, certificates });
      envoy = await EnvoyProcess.start(file);
      const first = new Client({ port, maxVersion });
      await first.request();
      // TLS 1.2 can resume for a second.
      const responses: string[] = [];
      await eventually(
        async () => {
          const client = new Client({ port, maxVersion, session: first.session });
          responses.push(await client.request());
          expect(client.socket.isSessionReused()).toBe(false);
        },
        WAIT_MS,
        250,
      );
      for (const response of responses) expect(response).toContain(';Cert=');
      echo.close();
    });

    it('is locked out after its certificate has expired, if only the sidecar checks clients', async () => {
      const authority = CertificateAuthority.create(temporaryDirectory(), 'Clients');
      const { file, port } = await writeSidecar({
        client_auth: 'required',
        config: { authentication: 'none' },
        upstreamPort: Number(new URL(kask.origin).port),
        certificates: { ...certificates, ca: authority.certificate },
      });
      envoy = await EnvoyProcess.start(file);
      const { certificate, key } = authority.issueClient('client', 'client', { days: 4 / 86_400 });
      const options = { port, maxVersion, cert: readFileSync(certificate), key: readFileSync(key) };
      const first = new Client(options);
      expect(await first.request()).toContain('200 OK');
      await eventually(async () => {
        expect(await new Client({ ...options, session: first.session }).request()).toBe('');
      }, WAIT_MS);
    });
  },
);
