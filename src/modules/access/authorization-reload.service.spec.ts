import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import type { PinoLogger } from 'nestjs-pino';
import { Gauge } from 'prom-client';
import type { Settings } from '../../config/settings.js';
import { SettingsSource } from '../../config/reader/settings-source.js';
import type { ConnectionsService } from '../../http/connections/connections.service.js';
import type { AccessGuard } from './access.guard.js';
import { AuthorizationReloadService } from './authorization-reload.service.js';

const allow = (may: string): string => `authorization: {clients: {"spiffe://a/b": {may: [${may}]}}}`;

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), 'kask-authorization-'));
  jest.useFakeTimers();
});
afterEach(() => {
  jest.useRealTimers();
  rmSync(directory, { recursive: true });
});

/** Changes the file while the service starts. Returns the settings that the guard gets, and the metric. */
async function change(before: string, after: string) {
  const file = path.join(directory, 'config.yaml');
  writeFileSync(file, before);
  const source = new SettingsSource(file, {});
  const { settings } = source.load();
  writeFileSync(file, after);
  let applied: Settings | undefined;
  const guard = { reload: (reloaded: Settings) => (applied = reloaded) } as unknown as AccessGuard;
  const connections = { closeAuthenticated: jest.fn() } as unknown as ConnectionsService;
  const errors: object[] = [];
  const logger = {
    info: jest.fn(),
    warn: jest.fn(),
    error: (line: object) => errors.push(line),
  } as unknown as PinoLogger;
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
