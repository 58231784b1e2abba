import { X509Certificate } from 'node:crypto';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { Provider } from '@nestjs/common';
import type { TestingModule } from '@nestjs/testing';
import { PinoLogger } from 'nestjs-pino';
import { type Gauge, register } from 'prom-client';
import { CertificateAuthority, createCertificates } from '../../test/harness/http/certificates.js';
import { KeyFileWriter } from '../../test/harness/storage/key-file-writer.js';
import { storageTestingModule } from '../../test/harness/storage/storage-module.js';
import { SessionHashService } from '../logging/session-hash.service.js';
import { cassandraTlsOptions } from '../modules/storage/cassandra/connection/client-options.js';
import { CredentialFilesService } from '../modules/storage/cassandra/connection/credential-files.service.js';
import { EncryptionKeysService } from '../modules/storage/encryption/encryption-keys.service.js';
import { KeyCheckService } from '../modules/storage/encryption/key-check.service.js';
import { storageMetrics } from '../modules/storage/storage.metrics.js';
import { tlsValidityMetrics } from './reload.metrics.js';
import { CassandraSettings } from './sections/cassandra-settings.js';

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

async function start(provider: Provider, settings?: object): Promise<TestingModule> {
  const providers = [
    provider,
    { provide: KeyCheckService, useValue: { tablesOf: () => [] } },
    ...tlsValidityMetrics,
    ...storageMetrics,
  ];
  return (started = await storageTestingModule({ providers }, settings).compile());
}

async function refused(): Promise<string[]> {
  await jest.advanceTimersByTimeAsync(2_000);
  const text = await register.getSingleMetricAsString('kask_reload_refused');
  return text.match(/(?<=file=")\w+(?="} 1)/g) ?? [];
}

/** Checks the gauge while the file is empty, and after an exception in its reload. */
async function expectRefusals(label: string): Promise<void> {
  const content = readFileSync(file);
  expect(await refused()).toEqual([]);
  writeFileSync(file, '');
  expect(await refused()).toEqual([label]);
  writeFileSync(file, content);
  expect(await refused()).toEqual([]);
  // Every successful reload resets the gauge, so this causes an exception in any of them.
  const gauge = register.getSingleMetric('kask_reload_refused') as Gauge;
  const set = gauge.set.bind(gauge);
  const failing = jest.spyOn(gauge, 'set').mockImplementation((labels: unknown, value?: number) => {
    if (!value) throw new TypeError('unexpected');
    set(labels as { file: string }, value);
  });
  writeFileSync(file, `${String(content)}\n`);
  expect(await refused()).toEqual([label]);
  failing.mockRestore();
  writeFileSync(file, content);
  expect(await refused()).toEqual([]);
}

describe('kask_reload_refused', () => {
  it('reports log_key_file', async () => {
    writeFileSync(file, 'x'.repeat(32));
    await start(SessionHashService, { log_key_file: file });
    await expectRefusals('log_key');
  });

  it('reports a key file, also after another one was reloaded', async () => {
    const [writer, other] = [new KeyFileWriter(), `${file}-other`];
    const keyFiles = (await start(EncryptionKeysService)).get(EncryptionKeysService);
    for (const each of [file, other]) {
      writer.write(each, ['value a', 'row a']);
      keyFiles.open(each);
    }
    await expectRefusals('encryption');
    writer.write(file, ['value a']);
    writer.write(other, ['value b', 'value a', 'row a']);
    expect(await refused()).toEqual(['encryption']);
  });

  it('reports the file with the Cassandra password', async () => {
    writeFileSync(file, 'hunter2');
    process.env.KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE = file;
    await start(CredentialFilesService);
    await expectRefusals('cassandra');
  });

  it('does not report a new password with a stray blank, which gets a warning', async () => {
    writeFileSync(file, 'hunter2');
    process.env.KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE = file;
    const { logger } = (await start(CredentialFilesService)).get<unknown, { logger: PinoLogger }>(
      CredentialFilesService,
    );
    const warn = jest.spyOn(logger, 'warn');
    writeFileSync(file, 'hunter3 \n');
    expect(await refused()).toEqual([]);
    expect(warn.mock.calls).toEqual([[expect.stringContaining('begins or ends with white space')]]);
  });

  it('reports cassandra.tls.ca, whose previous content stays in use', async () => {
    copyFileSync(certificates.ca, file);
    await start(CredentialFilesService, { cassandra });
    await expectRefusals('cassandra');
    const options = cassandraTlsOptions(cassandra)!;
    const { secureContext } = options;
    writeFileSync(file, 'half');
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
  const module = await start(CredentialFilesService, { cassandra: { ...cassandra, tls: { ca, cert, key } } });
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
    if (!started) await start(CredentialFilesService, { cassandra: { ...cassandra, tls } });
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
  await start(CredentialFilesService, { cassandra });
  expect(await expiries()).toContain('cassandra_ca');
  writeFileSync(file, readFileSync(certificates.ca, 'utf8').repeat(13));
  jest.advanceTimersByTime(2_000);
  expect(await expiries()).not.toContain('cassandra_ca');
});
