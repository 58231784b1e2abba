import { Global, Module } from '@nestjs/common';
import { Settings } from './settings.js';
import { SettingsSource } from './reader/settings-source.js';

/** Injection token of the options of `AppModule.register`. A testing module need not have them. */
export const APP_OPTIONS = Symbol('APP_OPTIONS');

const inject = [{ token: APP_OPTIONS, optional: true }];

/**
 * Provides the settings to all modules, and their source for reloads. Without `AppModule.register`, they are
 * the defaults.
 */
@Global()
@Module({
  providers: [
    {
      provide: Settings,
      inject,
      useFactory: (options?: { settings: Settings }) => options?.settings ?? new Settings(),
    },
    {
      provide: SettingsSource,
      inject,
      useFactory: (options?: { source: SettingsSource }) => options?.source ?? new SettingsSource('', {}),
    },
  ],
  exports: [Settings, SettingsSource],
})
export class SettingsModule {}
