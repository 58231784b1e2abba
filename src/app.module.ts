import { type DynamicModule, Module } from '@nestjs/common';
import { ConfigModule } from './config/config.module.js';
import type { Settings } from './config/settings.js';
import type { SettingsSource } from './config/settings-source.js';
import { HttpModule } from './http/http.module.js';
import { TlsModule } from './http/tls.module.js';
import { type Log, LoggingModule } from './logging/logging.module.js';
import { AccessModule } from './modules/access/access.module.js';
import { DocsModule } from './modules/docs/docs.module.js';
import { HealthModule } from './modules/health/health.module.js';
import { MetricsModule } from './modules/metrics/metrics.module.js';
import { SessionsModule } from './modules/sessions/sessions.module.js';
import { StorageModule } from './modules/storage/storage.module.js';

export interface AppOptions {
  settings: Settings;
  source: SettingsSource;
  log: Log;
}

@Module({ imports: [HttpModule, AccessModule, MetricsModule] })
export class AppModule {
  static register({ settings, source, log }: AppOptions): DynamicModule {
    // Modules share the instance of a dynamic module only if they import the same object.
    const storage = StorageModule.register(settings.storage);
    return {
      module: AppModule,
      imports: [
        ConfigModule.forRoot(settings, source),
        LoggingModule.forRoot(log),
        SessionsModule.register(settings, storage),
        HealthModule.register(storage),
        DocsModule.register(settings),
        ...(settings.tls ? [TlsModule] : []),
      ],
    };
  }
}
