import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import type { Gauge } from 'prom-client';
import { readCurrentSecret, secretFile } from '../../../../config/reader/environment.js';
import { FileWatch } from '../../../../config/files/file-watch.js';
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
export class CredentialFilesService implements OnApplicationShutdown {
  private readonly watch: FileWatch;

  constructor(
    private readonly settings: Settings,
    private readonly logger: PinoLogger,
    @InjectMetric('kask_reload_refused') private readonly isRefused: Gauge<'file'>,
    @InjectMetric('kask_tls_expiry_timestamp_seconds') private readonly expiries: Gauge<'file'>,
    @InjectMetric('kask_tls_lifetime_seconds') private readonly lifetimes: Gauge<'file'>,
  ) {
    const { ca, cert, key } = settings.cassandra.tls ?? {};
    this.watch = new FileWatch(
      [secretFile(PASSWORD_SETTING), ca, cert, key].filter((file) => file !== undefined),
    );
    this.watch.follow(
      () => this.check(),
      (fault) => this.refuse([fault]),
    );
    isRefused.set({ file: 'cassandra' }, 0);
    this.reportExpiries();
  }

  onApplicationShutdown(): void {
    this.watch.close();
  }

  private check(): void {
    const { tls } = this.settings.cassandra;
    const report = new ValidationReport();
    if (tls) checkCassandraTls(tls, report);
    const password = readCurrentSecret(PASSWORD_SETTING);
    if (secretFile(PASSWORD_SETTING) && !password)
      report.fault(
        PASSWORD_SETTING,
        'is in a file that is empty, too large, unreadable or not UTF-8',
        'a password',
      );
    const stray = password && findStrayCharacter(password);
    if (stray) report.warn(PASSWORD_SETTING, stray);
    if (report.faults.length > 0) return this.refuse(report.faults);
    for (const warning of report.warnings) this.logger.warn(warning);
    this.isRefused.set({ file: 'cassandra' }, 0);
    this.reportExpiries();
  }

  private refuse(faults: string[]): void {
    this.isRefused.set({ file: 'cassandra' }, 1);
    this.logger.error({ msg: 'changed files for Cassandra are invalid', faults });
  }

  private reportExpiries(): void {
    const { tls } = this.settings.cassandra;
    // Kask reports no dates for the bundle of an operating system. If the file has become one, the dates of
    // its previous content would otherwise stay.
    for (const gauge of [this.expiries, this.lifetimes]) gauge.remove({ file: 'cassandra_ca' });
    for (const [file, { from, to }] of tls ? cassandraValidities(tls) : []) {
      this.expiries.set({ file }, to / 1_000);
      this.lifetimes.set({ file }, (to - from) / 1_000);
    }
  }
}
