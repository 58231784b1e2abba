import { writeFileSync } from 'node:fs';
import path from 'node:path';
import type { PinoLogger } from 'nestjs-pino';
import { Gauge } from 'prom-client';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import { stub } from '../../../test/harness/stub.js';
import type { Settings } from '../../config/settings.js';
import { SettingsSource } from '../../config/reader/settings-source.js';
import type { ConnectionsService } from '../../http/connections/connections.service.js';
import type { AccessGuard } from './access.guard.js';
import { AuthorizationReloadService } from './authorization-reload.service.js';

const allow = (may: string): string => `authorization: {clients: {"spiffe://a/b": {may: [${may}]}}}`;

let directory: string;
beforeEach(() => {
  directory = temporaryDirectory();
  jest.useFakeTimers();
});
afterEach(() => jest.useRealTimers());

/** Changes the file while the service starts. Returns the settings that the guard gets, and the metric. */
async function change(before: string, after: string) {
  const file = path.join(directory, 'config.yaml');
  writeFileSync(file, before);
  const source = new SettingsSource(file, {});
  const { settings } = source.load();
  writeFileSync(file, after);
  let applied: Settings | undefined;
  const guard = stub<AccessGuard>({ reload: (reloaded: Settings) => (applied = reloaded) });
  const connections = stub<ConnectionsService>({ closeAuthenticated: jest.fn() });
  const errors: unknown[] = [];
  const logger = stub<PinoLogger>({
    info: jest.fn(),
    warn: jest.fn(),
    error: (line) => errors.push(line),
  });
  const gauge = new Gauge({ name: 'refused', help: 'refused', labelNames: ['file'], registers: [] });
  const reload = new AuthorizationReloadService(source, guard, connections, settings, logger, gauge);
  reload.onApplicationBootstrap();
  jest.advanceTimersByTime(2_000);
  reload.onApplicationShutdown();
  return { applied, refused: (await gauge.get()).values[0]?.value, errors };
}

describe('AuthorizationReloadService', () => {
  it('applies a change made while the service starts', async () => {
    const { applied, refused } = await change(allow('read, write'), allow('read'));
    expect([applied?.authorization?.clients?.['spiffe://a/b']?.may, refused]).toEqual([['read'], 0]);
  });

  it('applies a change of the namespaces alone', async () => {
    const { applied } = await change(allow('read'), `${allow('read')}\nnamespaces: {a: {keys: ["a:*"]}}`);
    expect(applied?.namespaces).toHaveProperty('a');
  });

  it.each([
    ['is invalid', allow('read'), allow('everything')],
    ['turns authentication off', allow('read'), 'authentication: none'],
    ['turns authentication on', 'authentication: none', allow('read')],
  ])('reports a file that %s as refused', async (_, before, after) =>
    expect(await change(before, after)).toMatchObject({ applied: undefined, refused: 1 }),
  );

  it('advises no restart that would open the service', async () => {
    const { errors } = await change(allow('read'), 'log_level: info');
    expect(errors).toEqual([
      { reason: expect.stringMatching(/would open .* set authentication: required$/) },
    ]);
  });
});
