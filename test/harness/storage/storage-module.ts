import type { ModuleMetadata } from '@nestjs/common';
import { Test, type TestingModuleBuilder } from '@nestjs/testing';
import { PinoLogger } from 'nestjs-pino';
import { register } from 'prom-client';
import { SettingsModule } from '../../../src/config/settings.module.js';
import { Settings } from '../../../src/config/settings.js';
import { LoggingModule } from '../../../src/logging/logging.module.js';
import { EmbeddedSessionStore } from '../../../src/modules/storage/embedded/embedded-session.store.js';
import { embeddedMetrics } from '../../../src/modules/storage/embedded/embedded.metrics.js';

/** Begins a testing module with settings, a silent logger and no metrics of earlier modules. */
export function storageTestingModule(
  { imports = [], providers }: ModuleMetadata,
  settings: object = {},
): TestingModuleBuilder {
  register.clear();
  return Test.createTestingModule({ imports: [SettingsModule, LoggingModule, ...imports], providers })
    .overrideProvider(Settings)
    .useValue(Object.assign(new Settings(), settings))
    .overrideProvider(PinoLogger)
    .useValue(new PinoLogger({ pinoHttp: { level: 'silent' } }));
}

/** The caller closes the store with `onApplicationShutdown`. */
export async function openEmbeddedStore(path: string, settings: object = {}): Promise<EmbeddedSessionStore> {
  const providers = [EmbeddedSessionStore, ...embeddedMetrics];
  const module = await storageTestingModule({ providers }, { embedded: { path }, ...settings }).compile();
  return module.get(EmbeddedSessionStore);
}
