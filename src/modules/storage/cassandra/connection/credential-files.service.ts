import { Injectable } from '@nestjs/common';
import { PinoLogger } from 'nestjs-pino';
import { isPipe } from '../../../../config/files/files.js';
import { readCurrentSecret, secretFile } from '../../../../config/reader/environment.js';
import { FileWatch } from '../../../../config/reload/file-watch.js';
import { type Refusal, ReloadService } from '../../../../config/reload/reload.service.js';
import { TlsValidityMetrics } from '../../../../config/reload/tls-validity.metrics.js';
import { findStrayCharacter } from '../../../../config/typed-text.js';
import { ValidationReport } from '../../../../config/reader/validation-report.js';
import { Settings } from '../../../../config/settings.js';
import { cassandraValidities, checkCassandraTls } from '../../../../config/tls/tls-files.js';

const PASSWORD_SETTING = 'cassandra.authentication.password';

/**
 * Checks the password file and the TLS files when they change, and reports faults in the log and a metric.
 * The driver reads them only for its next connection, so a fault could otherwise stay unnoticed for weeks.
 */
@Injectable()
export class CredentialFilesService {
  private readonly passwordFile: string | undefined;

  constructor(
    private readonly settings: Settings,
    reloads: ReloadService,
    private readonly validities: TlsValidityMetrics,
    private readonly logger: PinoLogger,
  ) {
    const passwordFile = secretFile(PASSWORD_SETTING);
    // A pipe can be read only once.
    this.passwordFile = passwordFile && !isPipe(passwordFile) ? passwordFile : undefined;
    const { ca, cert, key } = settings.cassandra.tls ?? {};
    const watch = new FileWatch([this.passwordFile, ca, cert, key].filter((file) => file !== undefined));
    // The files were valid when the settings were loaded, which was before the watch began.
    if (this.check().faults.length > 0) watch.markChanged();
    this.reportValidities();
    reloads.follow({
      label: 'cassandra',
      watch,
      reload: () => this.reload(),
      logRefusal: (faults) => logger.error({ msg: 'changed files for Cassandra are invalid', faults }),
    });
  }

  private reload(): Refusal | void {
    const { faults, warnings } = this.check();
    if (faults.length > 0) return { faults };
    for (const warning of warnings) this.logger.warn(warning);
    this.reportValidities();
  }

  private check(): ValidationReport {
    const { tls } = this.settings.cassandra;
    const report = new ValidationReport();
    if (tls) checkCassandraTls(tls, report);
    if (!this.passwordFile) return report;
    const password = readCurrentSecret(PASSWORD_SETTING);
    if (!password)
      report.fault(
        PASSWORD_SETTING,
        'is in a file that is empty, too large, unreadable or not UTF-8',
        'a password',
      );
    const stray = password && findStrayCharacter(password);
    if (stray) report.warn(PASSWORD_SETTING, stray);
    return report;
  }

  private reportValidities(): void {
    const { tls } = this.settings.cassandra;
    if (!tls) return;
    // Kask reports no dates for the bundle of an operating system. If the file has become one, the dates of
    // its previous content would otherwise stay.
    this.validities.remove('cassandra_ca');
    this.validities.report(cassandraValidities(tls));
  }
}
