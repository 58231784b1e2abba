import { statSync } from 'node:fs';
import { Controller, Get } from '@nestjs/common';
import { SettingsSource } from '../../../config/reader/settings-source.js';
import {
  findChangesForRestart,
  fingerprintSettings,
  type SettingsTree,
} from '../../../config/settings-changes.js';
import { isAuthenticationRequired, Settings } from '../../../config/settings.js';
import { ServedOn } from '../../../http/routes/served-on.decorator.js';
import { Requires } from '../../access/access.decorators.js';
import { type RecentFailures, RecentFailuresService } from './recent-failures.service.js';

export interface Diagnosis {
  failures: RecentFailures;
  /** The present content of the process's own configuration file; missing if it is unreadable or invalid. */
  configuration?: {
    /** The paths of the settings that differ from those in use, and that only a restart applies. */
    needs_restart: string[];
    /** Whether a restart would end the authentication of clients. */
    would_open: boolean;
    fingerprints: SettingsTree;
  };
}

/**
 * Serves the facts that `kask doctor` cannot find in files and metrics. The path is below `/metrics`, so it
 * is never a session key, and a proxy's rule for that prefix covers it.
 */
@Controller('metrics/diagnosis')
export class DiagnosisController {
  constructor(
    private readonly failures: RecentFailuresService,
    private readonly source: SettingsSource,
    private readonly settings: Settings,
  ) {}

  @Get()
  @ServedOn('management-or-main')
  @Requires('metrics')
  async show(): Promise<Diagnosis> {
    return { failures: await this.failures.summarize(), configuration: this.compareConfiguration() };
  }

  /** The process compares its file itself, because doctor may have other variables or another directory. */
  private compareConfiguration(): Diagnosis['configuration'] {
    const inFile = this.readFile();
    return (
      inFile && {
        needs_restart: findChangesForRestart(this.settings, inFile),
        would_open: isAuthenticationRequired(this.settings) && !isAuthenticationRequired(inFile),
        fingerprints: fingerprintSettings(inFile),
      }
    );
  }

  private readFile(): Settings | undefined {
    try {
      // A second read of a pipe would find nothing, or block the process.
      return statSync(this.source.file).isFile() ? this.source.reload().settings : this.settings;
    } catch {
      // AuthorizationReloadService logs the reason, which may quote the file.
      return undefined;
    }
  }
}
