import type { Server as TlsServer, TlsOptions } from 'node:tls';
import { Injectable, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import type { Counter } from 'prom-client';
import { FileWatch } from '../../../config/reload/file-watch.js';
import { type Refusal, ReloadService } from '../../../config/reload/reload.service.js';
import { TlsValidityMetrics } from '../../../config/reload/tls-validity.metrics.js';
import { Settings, type TlsSettings } from '../../../config/settings.js';
import { ValidationReport } from '../../../config/reader/validation-report.js';
import { nextTrustChange } from '../../../config/tls/authorities.js';
import { serverContextOptions, type TlsFiles } from '../../../config/tls/tls-context.js';
import { nextRetry, readTlsFiles, serverValidities } from '../../../config/tls/tls-files.js';
import { StartError } from '../../../config/start-error.js';
import { ConnectionsService } from '../connections/connections.service.js';
import { REVERIFY_AFTER_MS } from './certificate-trust.js';

/**
 * How often the clock is compared with the dates of certificates. A single timeout would miss a
 * step of the clock, and cannot be longer than 25 days.
 */
const DATE_CHECK_MS = 1_000;

const SETTING_OF_FILE = { cert: 'tls.cert', key: 'tls.key', clientCa: 'tls.client_ca' };

/** The options of the server that never change. ServerTlsService adds the others. */
export function serverTlsOptions({ client_auth = 'none' }: TlsSettings): TlsOptions {
  return {
    requestCert: client_auth !== 'none',
    rejectUnauthorized: client_auth === 'required',
  };
}

/** Gives the server its certificates and key, and reloads them for new connections when the files change. */
@Injectable()
export class ServerTlsService implements OnModuleInit, OnApplicationShutdown {
  private readonly settings: TlsSettings;
  private readonly watch: FileWatch;
  private files: TlsFiles;
  /** When a trusted authority expires or becomes valid next, as Unix time in milliseconds. */
  private trustChangesAt = Infinity;
  /** When a refused certificate is read again, as Unix time in milliseconds. */
  private reloadAt = Infinity;
  private dateCheck: NodeJS.Timeout | undefined;
  private contextRenewal: NodeJS.Timeout | undefined;

  constructor(
    { tls }: Settings,
    private readonly adapterHost: HttpAdapterHost,
    private readonly connections: ConnectionsService,
    private readonly logger: PinoLogger,
    private readonly reloads: ReloadService,
    private readonly validities: TlsValidityMetrics,
    @InjectMetric('kask_tls_reloads_total') private readonly results: Counter<'result'>,
  ) {
    this.settings = tls as TlsSettings;
    const { cert, key, client_ca } = this.settings;
    this.watch = new FileWatch([cert, key, client_ca].filter((path) => path !== undefined));
    const { files, faults } = this.read();
    // The files were valid when the settings were loaded.
    if (!files) throw new StartError(`the TLS files have changed and are invalid: ${faults.join('; ')}`);
    this.files = files;
    for (const result of ['ok', 'failed']) results.inc({ result }, 0);
  }

  onModuleInit(): void {
    this.apply(this.files);
    this.reloads.follow({
      label: 'tls',
      watch: this.watch,
      reload: () => this.reload(),
      logRefusal: (reasons) => {
        this.results.inc({ result: 'failed' });
        this.logger.error({ reasons }, 'changed TLS files are invalid, and the previous ones stay in use');
      },
    });
    this.dateCheck = setInterval(() => {
      this.checkAuthorities();
      this.checkRefusedCertificate();
    }, DATE_CHECK_MS).unref();
    // Each resumption gives the client a new ticket, so a TLS session would outlast the client's issuers.
    if (serverTlsOptions(this.settings).requestCert)
      this.contextRenewal = setInterval(() => this.setContext(this.files), REVERIFY_AFTER_MS).unref();
  }

  onApplicationShutdown(): void {
    clearInterval(this.dateCheck);
    clearInterval(this.contextRenewal);
  }

  /** Applies the valid files, even if another one is refused. */
  private reload(): Refusal | void {
    const previous = this.files;
    // Taken first, because a certificate can be refused as early, and become valid before this method ends.
    const startedAt = Date.now();
    const { files = previous, faults, warnings } = this.read(previous);
    const changed = Object.entries(SETTING_OF_FILE)
      .filter(([name]) => files[name as keyof TlsFiles] !== previous[name as keyof TlsFiles])
      .map(([, setting]) => setting);
    if (changed.length > 0) {
      this.apply(files);
      this.results.inc({ result: 'ok' });
      for (const warning of warnings) this.logger.warn(warning);
      this.logger.info({ changed }, 'TLS files reloaded');
    }
    if (files.clientCa !== previous.clientCa) this.connections.closeTlsConnections();
    this.reloadAt = faults.length > 0 ? nextRetry(this.settings.cert, files, startedAt) : Infinity;
    if (faults.length > 0) return { faults };
  }

  /** Enforces the dates of trusted intermediate authorities, which OpenSSL ignores. */
  private checkAuthorities(): void {
    if (Date.now() < this.trustChangesAt) return;
    this.apply(this.files);
    this.logger.warn('an authority in tls.client_ca has expired or become valid');
    this.connections.closeTlsConnections();
  }

  /**
   * Reads a refused certificate again once it is valid, or the previous one is about to expire. Otherwise,
   * the previous one would expire while in use.
   */
  private checkRefusedCertificate(): void {
    if (Date.now() < this.reloadAt) return;
    this.reloadAt = Infinity;
    this.watch.markChanged();
  }

  /** Gives the server these files, and updates the expiry metrics. */
  private apply(files: TlsFiles): void {
    // All parsing comes first, so that an exception leaves the previous files in use.
    const validities = serverValidities(files);
    const trustChangesAt = files.clientCa ? nextTrustChange(files.clientCa) : Infinity;
    this.setContext(files);
    this.files = files;
    this.trustChangesAt = trustChangesAt;
    this.validities.report(validities);
  }

  /**
   * Gives the server a new secure context. Each context has its own keys for session tickets, so no client
   * can resume an earlier TLS session.
   */
  private setContext(files: TlsFiles): void {
    const server = this.adapterHost.httpAdapter.getHttpServer() as TlsServer;
    server.setSecureContext(serverContextOptions(files, this.settings));
  }

  private read(previous?: TlsFiles) {
    const report = new ValidationReport();
    const files = readTlsFiles(this.settings, report, previous);
    return { files, faults: report.faults, warnings: report.warnings };
  }
}
