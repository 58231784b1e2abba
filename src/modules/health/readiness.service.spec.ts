import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { HealthIndicatorService } from '@nestjs/terminus';
import type { PinoLogger } from 'nestjs-pino';
import type { Gauge } from 'prom-client';
import { eventually } from '../../../test/harness/poll.js';
import { stub } from '../../../test/harness/stub.js';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import type { Settings } from '../../config/settings.js';
import type { ServersService } from '../../http/servers.service.js';
import { ReadinessService } from './readiness.service.js';
import type { StorageHealthIndicator } from './storage.health.js';

describe('ReadinessService', () => {
  let folder: string;
  let depool_file: string;
  let isRecycling: () => boolean;
  let storage: StorageHealthIndicator;
  let readiness: ReadinessService;

  beforeEach(() => {
    folder = path.join(temporaryDirectory(), 'run');
    mkdirSync(folder);
    depool_file = path.join(folder, 'depooled');
    storage = stub<StorageHealthIndicator>({ state: { up: true } });
    readiness = new ReadinessService(
      new HealthIndicatorService(),
      stub<ServersService>({ recycleConnectionsWhile: (condition) => (isRecycling = condition) }),
      storage,
      stub<Settings>({ depool_file }),
      stub<PinoLogger>({ info: jest.fn(), warn: jest.fn(), error: jest.fn() }),
      stub<Gauge>({ set: jest.fn() }),
    );
  });
  afterEach(() => readiness.shutDown());

  const state = () => ({ ...readiness.isHealthy('service').service, isRecycling: isRecycling() });
  const POOLED = { status: 'up', isRecycling: false };
  const DEPOOLED = { status: 'down', reason: 'depooled', isRecycling: true };

  it('is depooled from the start, and then follows depool_file', async () => {
    writeFileSync(depool_file, '');
    await readiness.onApplicationBootstrap();
    expect(state()).toEqual(DEPOOLED);
    rmSync(depool_file);
    await eventually(() => expect(state()).toEqual(POOLED), 20_000);
    writeFileSync(depool_file, '');
    await eventually(() => expect(state()).toEqual(DEPOOLED), 20_000);
  });

  it('stays ready if depool_file cannot be checked', async () => {
    rmSync(folder, { recursive: true });
    writeFileSync(folder, 'not a folder');
    await readiness.onApplicationBootstrap();
    expect(state()).toEqual(POOLED);
  });

  it('recycles connections while the storage is down', () => {
    storage.state = { up: false, reason: 'no node is up' };
    expect(isRecycling()).toBe(true);
  });

  it('is not ready in a shutdown', () => {
    readiness.shutDown();
    expect(state()).toMatchObject({ status: 'down', reason: 'shutting down' });
  });
});
