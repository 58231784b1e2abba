import { copyFileSync, readFileSync } from 'node:fs';
import path from 'node:path';
import type { SecureContextOptions } from 'node:tls';
import type { HttpAdapterHost } from '@nestjs/core';
import type { PinoLogger } from 'nestjs-pino';
import { Counter, Gauge } from 'prom-client';
import { CertificateAuthority, type Terms } from '../../../../test/harness/http/certificates.js';
import { joinCertificates } from '../../../../test/harness/http/chain-renewals.js';
import { stub } from '../../../../test/harness/stub.js';
import { temporaryDirectory } from '../../../../test/harness/system/temporary-directory.js';
import { ReloadService } from '../../../config/reload/reload.service.js';
import type { TlsValidityMetrics } from '../../../config/reload/tls-validity.metrics.js';
import type { Settings, TlsSettings } from '../../../config/settings.js';
import type { ConnectionsService } from '../connections/connections.service.js';
import { ServerTlsService } from './server-tls.service.js';

const MINUTE_MS = 60_000;
const authority = CertificateAuthority.create(temporaryDirectory(), 'Issuer');
const intermediate = authority.issueAuthority('Intermediate');

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

/** Starts the service with a server that only passes on each new secure context. */
function start(tls: TlsSettings, setSecureContext: (options: SecureContextOptions) => unknown) {
  const metric = { name: 'metric', help: 'metric', labelNames: ['file', 'result'], registers: [] };
  const isRefused = new Gauge(metric);
  const [error, closeTlsConnections] = [jest.fn(), jest.fn()];
  new ServerTlsService(
    stub<Settings>({ tls }),
    stub<HttpAdapterHost>({ httpAdapter: { getHttpServer: () => ({ setSecureContext }) } }),
    stub<ConnectionsService>({ closeTlsConnections }),
    stub<PinoLogger>({ info: jest.fn(), warn: jest.fn(), error }),
    new ReloadService(isRefused),
    stub<TlsValidityMetrics>({ report: jest.fn() }),
    new Counter(metric),
  ).onModuleInit();
  return { isRefused, error, closeTlsConnections };
}

/** A server certificate, and the certificates that follow it in its file. */
interface Issued extends Terms {
  chain?: string[];
}

/** Starts the service with a valid certificate from an intermediate authority, and replaces it. */
function renewWith(terms: Issued, first: Issued = {}) {
  const directory = temporaryDirectory();
  const tls = { cert: path.join(directory, 'cert.pem'), key: path.join(directory, 'key.pem') };
  const names = new Map<unknown, string>();
  function install(name: string, { chain = [intermediate.certificate], ...given }: Issued): void {
    const { certificate, key } = intermediate.issueServer(name, given);
    copyFileSync(joinCertificates([certificate, ...chain]), tls.cert);
    copyFileSync(key, tls.key);
    names.set(readFileSync(tls.cert, 'utf8'), name);
  }
  let inUse: string | undefined;
  install('first', first);
  const { isRefused, error } = start(tls, ({ cert }) => (inUse = names.get(cert)));
  install('renewed', terms);

  return async function stateAfter(ms: number) {
    // Timers run in the first 70 seconds, which include a retry, and in the last 10. The rest is skipped.
    const [head, skipped] = [Math.min(ms, 70_000), Math.max(0, ms - 80_000)];
    jest.advanceTimersByTime(head);
    if (skipped > 0) jest.setSystemTime(Date.now() + skipped);
    jest.advanceTimersByTime(ms - head - skipped);
    return { inUse, refused: (await isRefused.get()).values[0]?.value, errors: error.mock.calls.length };
  };
}

describe('ServerTlsService', () => {
  it('keeps its certificate if the new one is only for clients, and reports that once', async () => {
    const stateAfter = renewWith({ usage: 'clientAuth' });
    expect(await stateAfter(10 * MINUTE_MS)).toEqual({ inUse: 'first', refused: 1, errors: 1 });
  });

  it.each([0.1, 4, 60])(
    'uses a certificate that has come %d minutes early as soon as it is valid',
    async (minutes) => {
      const stateAfter = renewWith({ beginsInDays: minutes / 1_440 });
      expect(await stateAfter(minutes * MINUTE_MS - 2_000)).toEqual({
        inUse: 'first',
        refused: 1,
        errors: 1,
      });
      expect(await stateAfter(4_000)).toEqual({ inUse: 'renewed', refused: 0, errors: 1 });
    },
  );

  it('uses a certificate that becomes valid at any moment of its reload', async () => {
    const now = Date.now.bind(Date);
    // The certificate becomes valid before the first reading of the clock, then before the second, and so on.
    for (let reading = 1, readings = 1; reading <= readings; reading++) {
      const stateAfter = renewWith({ beginsInDays: 1 / 24 });
      readings = 0;
      const clock = jest.spyOn(Date, 'now').mockImplementation(() => {
        if (++readings === reading) jest.setSystemTime(now() + 60 * MINUTE_MS);
        return now();
      });
      await stateAfter(2_000);
      clock.mockRestore();
      expect([reading, await stateAfter(3_000)]).toMatchObject([reading, { inUse: 'renewed', refused: 0 }]);
      jest.clearAllTimers();
    }
  });

  it('reads a certificate that is early and only for clients only once more', async () => {
    const stateAfter = renewWith({ usage: 'clientAuth', beginsInDays: 1 / 24 });
    expect(await stateAfter(70 * MINUTE_MS)).toEqual({ inUse: 'first', refused: 1, errors: 2 });
  });

  it.each<[string, () => Issued]>([
    ['it', () => ({ days: 1 / 24 })],
    ['its intermediate', () => ({ chain: [authority.certify(intermediate, { days: 1 / 24 })] })],
  ])(
    'keeps its certificate if the new one has no chain, but only until %s is about to expire',
    async (_, first) => {
      const stateAfter = renewWith({ chain: [] }, first());
      expect(await stateAfter(60 * MINUTE_MS - 12_000)).toEqual({ inUse: 'first', refused: 1, errors: 1 });
      expect(await stateAfter(5_000)).toEqual({ inUse: 'renewed', refused: 0, errors: 1 });
    },
  );

  it('uses a certificate whose intermediate has come early as soon as that is valid', async () => {
    const chain = [authority.certify(intermediate, { days: 2, beginsInDays: 1 / 24 })];
    const stateAfter = renewWith({ chain });
    expect(await stateAfter(60 * MINUTE_MS - 2_000)).toEqual({ inUse: 'first', refused: 1, errors: 1 });
    expect(await stateAfter(4_000)).toEqual({ inUse: 'renewed', refused: 0, errors: 1 });
  });

  it('stops trusting an authority when the previous tls.client_ca is restored', () => {
    const { certificate: cert, key } = authority.issueServer('server', {});
    const client_ca = path.join(temporaryDirectory(), 'client-ca.pem');
    copyFileSync(authority.certificate, client_ca);
    let inUse: string | undefined;
    start({ cert, key, client_ca, client_auth: 'required' }, ({ ca }) => (inUse = String(ca)));
    for (const { certificate } of [CertificateAuthority.create(temporaryDirectory(), 'Wrong'), authority]) {
      copyFileSync(certificate, client_ca);
      jest.advanceTimersByTime(2_000);
      expect(inUse).toBe(readFileSync(certificate, 'utf8'));
    }
  });

  it('stops trusting an intermediate authority when it expires, and closes the connections once', () => {
    const { certificate: cert, key } = authority.issueServer('server', {});
    const client_ca = authority.issueAuthority('Clients', { days: 1 }).withTrust({ trust: 'clientAuth' });
    let isTrusted: boolean | undefined;
    const { closeTlsConnections } = start(
      { cert, key, client_ca, client_auth: 'required' },
      ({ ca }) => (isTrusted = String(ca).includes('BEGIN TRUSTED CERTIFICATE')),
    );
    jest.advanceTimersByTime(3_000);
    expect([isTrusted, closeTlsConnections.mock.calls.length]).toEqual([true, 0]);
    jest.setSystemTime(Date.now() + 24 * 60 * MINUTE_MS);
    jest.advanceTimersByTime(3_000);
    expect([isTrusted, closeTlsConnections.mock.calls.length]).toEqual([false, 1]);
  });
});
