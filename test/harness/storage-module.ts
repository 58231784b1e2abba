import { type DynamicModule, Module, type ModuleMetadata } from '@nestjs/common';
import { Test, type TestingModuleBuilder } from '@nestjs/testing';
import { PinoLogger } from 'nestjs-pino';
import { register } from 'prom-client';
import { Settings } from '../../src/config/settings.js';
import { EmbeddedSessionStore } from '../../src/modules/storage/embedded/embedded-session-store.js';
import { embeddedMetrics } from '../../src/modules/storage/embedded/embedded.metrics.js';

@Module({})
class SettingsAndLoggerModule {}

/** Begins a testing module with settings, a silent logger and no metrics of earlier modules. */
export function storageTestingModule(
  { imports = [], providers }: ModuleMetadata,
  settings: object = {},
): TestingModuleBuilder {
  register.clear();
  const globals: DynamicModule = {
    module: SettingsAndLoggerModule,
    global: true,
    providers: [
      { provide: Settings, useValue: Object.assign(new Settings(), settings) },
      { provide: PinoLogger, useValue: new PinoLogger({ pinoHttp: { level: 'silent' } }) },
    ],
    exports: [Settings, PinoLogger],
  };
  return Test.createTestingModule({ imports: [globals, ...imports], providers });
}

/** The caller closes the store with `onApplicationShutdown`. */
export async function openEmbeddedStore(path: string, settings: object = {}): Promise<EmbeddedSessionStore> {
  const providers = [EmbeddedSessionStore, ...embeddedMetrics];
  const module = await storageTestingModule({ providers }, { embedded: { path }, ...settings }).compile();
  return module.get(EmbeddedSessionStore);
}
