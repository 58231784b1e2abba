import { spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { TestingModule } from '@nestjs/testing';
import { PinoLogger } from 'nestjs-pino';
import { register } from 'prom-client';
import { CertificateAuthority, createCertificates } from '../../../../../test/harness/http/certificates.js';
import { storageTestingModule } from '../../../../../test/harness/storage/storage-module.js';
import { cassandraTlsOptions } from './client-options.js';
import { CredentialFilesService } from './credential-files.service.js';
import { CassandraSettings } from '../../../../config/sections/cassandra-settings.js';

const certificates = createCertificates();
const file = path.join(certificates.directory, 'changing');
const cassandra = Object.assign(new CassandraSettings(), { tls: { ca: file } });
let started: TestingModule | undefined;

beforeEach(() => jest.useFakeTimers());
afterEach(async () => {
  await started?.close();
  started = undefined;
  jest.useRealTimers();
  delete process.env.KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE;
});

async function start(settings?: object): Promise<TestingModule> {
  return (started = await storageTestingModule({ providers: [CredentialFilesService] }, settings).compile());
}

async function refused(): Promise<string[]> {
  await jest.advanceTimersByTimeAsync(2_000);
  const text = await register.getSingleMetricAsString('kask_reload_refused');
  return text.match(/(?<=file=")\w+(?="} 1)/g) ?? [];
}

describe('kask_reload_refused', () => {
  it('does not report a password that was read from a pipe', async () => {
    const shell = spawn('bash', ['-c', 'exec 3< <(:); echo; read']);
    try {
      await once(shell.stdout, 'data');
      process.env.KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE = `/proc/${shell.pid}/fd/3`;
      copyFileSync(certificates.ca, file);
      await start({ cassandra });
      copyFileSync(certificates.strangerCa, file);
      expect(await refused()).toEqual([]);
    } finally {
      shell.stdin.end();
    }
  });

  it('does not report a new password with a stray blank, which gets a warning', async () => {
    writeFileSync(file, 'hunter2');
    process.env.KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE = file;
    const { logger } = (await start()).get<unknown, { logger: PinoLogger }>(CredentialFilesService);
    const warn = jest.spyOn(logger, 'warn');
    writeFileSync(file, 'hunter3 \n');
    expect(await refused()).toEqual([]);
    expect(warn.mock.calls).toEqual([[expect.stringContaining('begins or ends with white space')]]);
  });

  it('reports cassandra.tls.ca, whose previous content stays in use', async () => {
    copyFileSync(certificates.ca, file);
    await start({ cassandra });
    const options = cassandraTlsOptions(cassandra)!;
    const { secureContext } = options;
    writeFileSync(file, 'half');
    expect(await refused()).toEqual(['cassandra']);
    expect(options.secureContext).toBe(secureContext);
  });
});

it.each(['ca', 'key'] as const)(
  'keeps the previous cassandra.tls.%s if every handshake would fail',
  (name) => {
    const { ca, clientCertificate: cert, clientKey: key, directory } = createCertificates();
    const tls = { ca, cert, key };
    const options = cassandraTlsOptions({ ...cassandra, tls })!;
    const { secureContext } = options;
    const other = CertificateAuthority.create(directory, 'Root').issueAuthority('Other', {
      keyType: 'ed25519',
    });
    const unusable = { ca: other.withTrust({ trust: 'clientAuth' }), key: other.issueClient('kask').key };
    copyFileSync(unusable[name], tls[name]);
    expect(options.secureContext).toBe(secureContext);
  },
);

it('logs a renewed certificate for Cassandra that is only for servers', async () => {
  const { ca, clientCertificate: cert, clientKey: key, serverCertificate, serverKey } = createCertificates();
  const module = await start({ cassandra: { ...cassandra, tls: { ca, cert, key } } });
  const warn = jest.spyOn(module.get(PinoLogger), 'warn');
  copyFileSync(serverCertificate, cert);
  copyFileSync(serverKey, key);
  expect(await refused()).toEqual([]);
  expect(warn).toHaveBeenCalledWith(expect.stringMatching(/^cassandra\.tls\.cert has the wrong purpose/));
});

it('the metrics of expiry and lifetime follow the certificates for Cassandra', async () => {
  const authority = CertificateAuthority.create(certificates.directory, 'Cassandra');
  const tls = { ca: authority.certificate, cert: `${file}.crt`, key: `${file}.key` };
  const expiryOf = (pem: string) => Date.parse(new X509Certificate(readFileSync(pem)).validTo) / 1_000;
  for (const days of [5, 50]) {
    const { certificate, key } = authority.issueClient(`kask-${days}`, 'kask', { days });
    copyFileSync(certificate, tls.cert);
    copyFileSync(key, tls.key);
    if (!started) await start({ cassandra: { ...cassandra, tls } });
    jest.advanceTimersByTime(2_000);
    const text = await register.getSingleMetricAsString('kask_tls_expiry_timestamp_seconds');
    expect(text).toContain(`{file="cassandra_cert"} ${expiryOf(certificate)}`);
    expect(text).toContain(`{file="cassandra_ca"} ${expiryOf(tls.ca)}`);
    const issuedAt = Date.parse(new X509Certificate(readFileSync(certificate)).validFrom) / 1_000;
    expect(await register.getSingleMetricAsString('kask_tls_lifetime_seconds')).toContain(
      `{file="cassandra_cert"} ${expiryOf(certificate) - issuedAt}`,
    );
  }
});

it('forgets the expiry of cassandra.tls.ca when the file becomes the bundle of an operating system', async () => {
  const expiries = () => register.getSingleMetricAsString('kask_tls_expiry_timestamp_seconds');
  copyFileSync(certificates.ca, file);
  await start({ cassandra });
  expect(await expiries()).toContain('cassandra_ca');
  writeFileSync(file, readFileSync(certificates.ca, 'utf8').repeat(13));
  jest.advanceTimersByTime(2_000);
  expect(await expiries()).not.toContain('cassandra_ca');
});
