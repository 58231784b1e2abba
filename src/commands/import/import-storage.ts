import { setTimeout as sleep } from 'node:timers/promises';
import { type DynamicModule, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Settings } from '../../config/settings.js';
import { createLogger } from '../../logging/logger.js';
import { LoggingModule } from '../../logging/logging.module.js';
import { Namespaces } from '../../modules/namespaces/namespaces.js';
import { NamespacesModule } from '../../modules/namespaces/namespaces.module.js';
import { SessionStore } from '../../modules/storage/session-store.js';
import { StorageModule } from '../../modules/storage/storage.module.js';
import type { Store } from './session-import.js';

const CONNECT_TIMEOUT_MS = 10_000;
const RETRY_MS = 250;

/** The modules of the service that store sessions, without a server. */
@Module({})
class ImportModule {
  static with(settings: Settings): DynamicModule {
    const logger = createLogger({ ...settings, log_level: 'warning' }, process.stderr);
    const storage = StorageModule.register(settings.storage);
    return {
      module: ImportModule,
      global: true,
      imports: [LoggingModule.forRoot({ logger }), NamespacesModule.register(settings, storage)],
      providers: [{ provide: Settings, useValue: settings }],
      exports: [Settings],
    };
  }
}

/** Opens the storage that the service has with these settings. Throws a StorageError if it is not available. */
export async function openStorage(settings: Settings): Promise<{ store: Store; close(): Promise<void> }> {
  const options = { logger: false, abortOnError: false } as const;
  const context = await NestFactory.createApplicationContext(ImportModule.with(settings), options);
  const sessions = context.get(SessionStore);
  const namespaces = context.get(Namespaces);
  try {
    await waitUntilReady(sessions);
  } catch (error) {
    await context.close();
    throw error;
  }
  return {
    store: (key, value, ttlSeconds) =>
      namespaces.of(settings.base_uri, key).import(key, { value, ttlSeconds }),
    close: () => context.close(),
  };
}

async function waitUntilReady(sessions: SessionStore): Promise<void> {
  const startedAt = performance.now();
  for (;;) {
    try {
      return await sessions.probe();
    } catch (error) {
      if (performance.now() - startedAt > CONNECT_TIMEOUT_MS) throw error;
      await sleep(RETRY_MS);
    }
  }
}
