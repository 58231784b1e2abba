import type { Server as TlsServer, TlsOptions } from 'node:tls';
import { Injectable, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import type { Counter, Gauge } from 'prom-client';
import { FileWatch } from '../../config/files/file-watch.js';
import { Settings, type TlsSettings } from '../../config/settings.js';
import { ValidationReport } from '../../config/reader/validation-report.js';
import { serverContextOptions, type TlsFiles } from '../../config/tls/tls-context.js';
import { serverValidities, readTlsFiles } from '../../config/tls/tls-files.js';
import { StartError } from '../../config/start-error.js';
import { ConnectionsService } from '../connections/connections.service.js';

/** The options of the server that never change. ServerTlsService adds the others. */
export function serverTlsOptions({ client_auth = 'none' }: TlsSettings): TlsOptions {
  return {
    requestCert: client_auth !== 'none',
    rejectUnauthorized: client_auth === 'required',
  };
}

/**
 * Gives the server its certificates, key and revocation lists, and reloads them for new connections when the
 * files change.
 */
@Injectable()
export class ServerTlsService implements OnModuleInit, OnApplicationShutdown {
  private readonly settings: TlsSettings;
  private readonly watch: FileWatch;
  private files: TlsFiles;

  constructor(
    { tls }: Settings,
    private readonly adapterHost: HttpAdapterHost,
    private readonly connections: ConnectionsService,
    private readonly logger: PinoLogger,
    @InjectMetric('kask_tls_reloads_total') private readonly reloads: Counter<'result'>,
    @InjectMetric('kask_reload_refused') private readonly isRefused: Gauge<'file'>,
    @InjectMetric('kask_tls_expiry_timestamp_seconds') private readonly expiries: Gauge<'file'>,
    @InjectMetric('kask_tls_lifetime_seconds') private readonly lifetimes: Gauge<'file'>,
  ) {
    this.settings = tls as TlsSettings;
    const { cert, key, client_ca, client_crl } = this.settings;
    this.watch = new FileWatch([cert, key, client_ca, client_crl].filter((path) => path !== undefined));
    const { files, faults } = this.read();
    // The files were valid when the settings were loaded.
    if (!files) throw new StartError(`the TLS files have changed and are invalid: ${faults.join('; ')}`);
    this.files = files;
    for (const result of ['ok', 'failed']) reloads.inc({ result }, 0);
    isRefused.set({ file: 'tls' }, 0);
  }

  onModuleInit(): void {
    this.apply();
    this.watch.follow(() => this.reload());
  }

  onApplicationShutdown(): void {
    this.watch.close();
  }

  private reload(): void {
    const { files, faults, warnings } = this.read();
    this.isRefused.set({ file: 'tls' }, files ? 0 : 1);
    if (!files) {
      this.reloads.inc({ result: 'failed' });
      this.logger.error(
        { reasons: faults },
        'changed TLS files are invalid, and the previous ones stay in use',
      );
      return;
    }
    const previous = this.files;
    if (Object.entries(previous).every(([name, pem]) => files[name as keyof TlsFiles] === pem)) return;
    this.files = files;
    this.apply();
    this.reloads.inc({ result: 'ok' });
    for (const warning of warnings) this.logger.warn(warning);
    this.logger.info('TLS files reloaded');
    const isTrustChanged = files.clientCa !== previous.clientCa || files.clientCrl !== previous.clientCrl;
    if (isTrustChanged) this.connections.closeAuthenticated();
  }

  /**
   * Gives the server a new secure context, and updates the expiry metrics. Each context has its own keys for
   * session tickets, so no client can resume a TLS session that was verified with the previous files.
   */
  private apply(): void {
    const server = this.adapterHost.httpAdapter.getHttpServer() as TlsServer;
    server.setSecureContext(serverContextOptions(this.files, this.settings));
    for (const [file, { from, to }] of serverValidities(this.files)) {
      this.expiries.set({ file }, to / 1_000);
      this.lifetimes.set({ file }, (to - from) / 1_000);
    }
  }

  private read() {
    const report = new ValidationReport();
    const files = readTlsFiles(this.settings, report);
    return { files, faults: report.faults, warnings: report.warnings };
  }
}
