import { type DynamicModule, Module } from '@nestjs/common';
import { APP_OPTIONS, SettingsModule } from './config/settings.module.js';
import type { Settings } from './config/settings.js';
import type { SettingsSource } from './config/reader/settings-source.js';
import { TlsModule } from './http/tls/tls.module.js';
import { type Log, LoggingModule } from './logging/logging.module.js';
import { DocsModule, DocsPageModule } from './modules/docs/docs.module.js';
import { HealthModule } from './modules/health/health.module.js';
import { MetricsModule } from './modules/metrics/metrics.module.js';
import { TopModule } from './modules/namespaces/namespaces.module.js';
import { SessionsModule } from './modules/sessions/sessions.module.js';
import { StorageModule } from './modules/storage/storage.module.js';

/** What the command line loads before Nest starts, so that mistakes in the settings are reported without Nest. */
export interface AppOptions {
  settings: Settings;
  source: SettingsSource;
  log: Log;
}

@Module({
  imports: [
    SettingsModule,
    LoggingModule,
    SessionsModule,
    StorageModule,
    HealthModule,
    MetricsModule,
    DocsModule,
  ],
})
export class AppModule {
  /** Adds what depends on the settings. Without this, a test has the default settings and no store. */
  static register(options: AppOptions): DynamicModule {
    const { storage, tls, management, docs_page } = options.settings;
    return {
      module: AppModule,
      global: true,
      imports: [
        StorageModule.forRoot(storage),
        ...(tls ? [TlsModule] : []),
        ...(management ? [TopModule] : []),
        ...(docs_page ? [DocsPageModule] : []),
      ],
      providers: [{ provide: APP_OPTIONS, useValue: options }],
      exports: [APP_OPTIONS],
    };
  }
}
