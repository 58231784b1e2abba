import { copyFileSync, readFileSync } from 'node:fs';
import path from 'node:path';
import type { SecureContextOptions } from 'node:tls';
import type { HttpAdapterHost } from '@nestjs/core';
import type { PinoLogger } from 'nestjs-pino';
import { Counter, Gauge } from 'prom-client';
import { CertificateAuthority, type Terms } from '../../../test/harness/http/certificates.js';
import { stub } from '../../../test/harness/stub.js';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import type { Settings } from '../../config/settings.js';
import type { ConnectionsService } from '../connections/connections.service.js';
import { ServerTlsService } from './server-tls.service.js';

const MINUTE_MS = 60_000;
const authority = CertificateAuthority.create(temporaryDirectory(), 'Issuer');

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

/** Starts the service with a valid certificate, and replaces that by one with these terms. */
function renewWith(terms: Terms) {
  const directory = temporaryDirectory();
  const tls = { cert: path.join(directory, 'cert.pem'), key: path.join(directory, 'key.pem') };
  const names = new Map<unknown, string>();
  function install(name: string, given: Terms): void {
    const { certificate, key } = authority.issueServer(name, given);
    copyFileSync(certificate, tls.cert);
    copyFileSync(key, tls.key);
    names.set(readFileSync(certificate, 'utf8'), name);
  }
  let inUse: string | undefined;
  const server = { setSecureContext: ({ cert }: SecureContextOptions) => (inUse = names.get(cert)) };
  const metric = { name: 'metric', help: 'metric', labelNames: ['file', 'result'], registers: [] };
  const isRefused = new Gauge(metric);
  const error = jest.fn();

  install('first', {});
  new ServerTlsService(
    stub<Settings>({ tls }),
    stub<HttpAdapterHost>({ httpAdapter: { getHttpServer: () => server } }),
    stub<ConnectionsService>({}),
    stub<PinoLogger>({ info: jest.fn(), warn: jest.fn(), error }),
    new Counter(metric),
    isRefused,
    new Gauge(metric),
    new Gauge(metric),
  ).onModuleInit();
  install('renewed', terms);

  return async function stateAfter(ms: number) {
    jest.advanceTimersByTime(ms);
    return { inUse, refused: (await isRefused.get()).values[0]?.value, errors: error.mock.calls.length };
  };
}

describe('ServerTlsService', () => {
  it('keeps its certificate if the new one is only for clients, and reports that once', async () => {
    const stateAfter = renewWith({ usage: 'clientAuth' });
    expect(await stateAfter(10 * MINUTE_MS)).toEqual({ inUse: 'first', refused: 1, errors: 1 });
  });

  it('uses a certificate that has come an hour early as soon as it is valid', async () => {
    const stateAfter = renewWith({ beginsInDays: 1 / 24 });
    expect(await stateAfter(60 * MINUTE_MS - 2_000)).toEqual({ inUse: 'first', refused: 1, errors: 1 });
    expect(await stateAfter(4_000)).toEqual({ inUse: 'renewed', refused: 0, errors: 1 });
  });

  it('reads a certificate that is early and only for clients only once more', async () => {
    const stateAfter = renewWith({ usage: 'clientAuth', beginsInDays: 1 / 24 });
    expect(await stateAfter(70 * MINUTE_MS)).toEqual({ inUse: 'first', refused: 1, errors: 2 });
  });
});
