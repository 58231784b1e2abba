import { isDeepStrictEqual } from 'node:util';
import { Injectable, type OnApplicationBootstrap, type OnApplicationShutdown } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import type { Gauge } from 'prom-client';
import { findChangesForRestart } from '../../config/settings-changes.js';
import { isAuthenticationRequired, Settings } from '../../config/settings.js';
import { type LoadedSettings, SettingsSource } from '../../config/reader/settings-source.js';
import { ConnectionsService } from '../../http/server/connections/connections.service.js';
import { AccessGuard } from './access.guard.js';

/**
 * Time after which refused settings are read again. Waiting for the next change of the file is not enough,
 * because reading it can fail for a while, as when the process has too many open files.
 */
const RETRY_MS = 5_000;

const NEEDS_RESTART = 'a change of authentication requires a restart';
const WOULD_OPEN =
  'after a restart, these settings would open the service to every client; to keep it closed, set authentication: required';
const TLS_NEEDS_RESTART =
  'a change of the section tls requires a restart: until then, Kask uses the previous paths, and trusts the authorities in the previous tls.client_ca';

/**
 * Reloads `authorization` when the settings file changes, so that a permission can be revoked without a
 * restart. Reports a change of `tls`, because the operator may believe that it has locked out a client.
 */
@Injectable()
export class AuthorizationReloadService implements OnApplicationBootstrap, OnApplicationShutdown {
  /** The settings with which the process has started. */
  private readonly initial: Settings;
  private retry: NodeJS.Timeout | undefined;
  private loggedReason: string | undefined;

  constructor(
    private readonly source: SettingsSource,
    private readonly guard: AccessGuard,
    private readonly connections: ConnectionsService,
    private settings: Settings,
    private readonly logger: PinoLogger,
    @InjectMetric('kask_reload_refused') private readonly isRefused: Gauge<'file'>,
  ) {
    this.initial = settings;
    isRefused.set({ file: 'settings' }, 0);
  }

  onApplicationBootstrap(): void {
    // The file is watched even without authentication: an operator who adds clients has to learn that the
    // service is still open.
    this.source.watch.follow(
      () => {
        // Each refused change is logged, even if its reason is the same.
        this.loggedReason = undefined;
        this.reload();
      },
      (fault) => this.refuse(fault),
    );
  }

  onApplicationShutdown(): void {
    this.source.watch.close();
    clearTimeout(this.retry);
  }

  private reload(): void {
    clearTimeout(this.retry);
    try {
      const previous = this.settings;
      this.apply(this.source.reload());
      const changed = findChangesForRestart(this.initial, this.settings);
      if (changed.length > 0 && findChangesForRestart(previous, this.settings).length > 0)
        this.logger.warn({ changed }, 'changed settings need a restart');
      const isTlsChanged = !isDeepStrictEqual(this.settings.tls, this.initial.tls);
      if (isTlsChanged) this.logger.error(TLS_NEEDS_RESTART);
      this.isRefused.set({ file: 'settings' }, isTlsChanged ? 1 : 0);
    } catch (error) {
      this.refuse(error instanceof Error ? error.message : typeof error);
    }
  }

  private refuse(reason: string): void {
    if (reason !== this.loggedReason)
      this.logger.error({ reason }, 'invalid settings: authorization is unchanged');
    this.loggedReason = reason;
    this.retry = setTimeout(() => this.reload(), RETRY_MS).unref();
    this.isRefused.set({ file: 'settings' }, 1);
  }

  private apply({ settings, warnings }: LoadedSettings): void {
    const previous = this.settings;
    const isRequired = isAuthenticationRequired(settings);
    if (isRequired !== isAuthenticationRequired(previous))
      throw new Error(isRequired ? NEEDS_RESTART : WOULD_OPEN);
    // The guard reloads even if `authorization` is unchanged, because the namespaces that it names may have
    // other keys now.
    this.guard.reload(settings);
    this.settings = settings;
    if (isDeepStrictEqual(settings.authorization, previous.authorization)) return;
    this.connections.closeTlsConnections();
    for (const warning of warnings) this.logger.warn(warning);
    this.logger.info('authorization reloaded');
  }
}
