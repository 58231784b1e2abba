import { type DynamicModule, Module } from '@nestjs/common';
import { Settings } from './settings.js';
import { SettingsSource } from './settings-source.js';

/** Provides the settings to all modules, and their source for reloads. */
@Module({})
export class ConfigModule {
  static forRoot(settings: Settings, source: SettingsSource): DynamicModule {
    return {
      module: ConfigModule,
      global: true,
      providers: [
        { provide: Settings, useValue: settings },
        { provide: SettingsSource, useValue: source },
      ],
      exports: [Settings, SettingsSource],
    };
  }
}
