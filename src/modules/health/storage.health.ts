import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, type OnApplicationBootstrap, type OnApplicationShutdown } from '@nestjs/common';
import { type HealthIndicatorResult, HealthIndicatorService } from '@nestjs/terminus';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import type { Gauge } from 'prom-client';
import { LogThrottle } from '../../logging/log-throttle.js';
import { KeyCheckService } from '../storage/encryption/key-check.service.js';
import { SessionStore } from '../storage/session.store.js';
import { describeCheckError, StorageError } from '../storage/storage-error.js';

/** How often the storage is probed. */
const PROBE_EVERY_MS = 1_000;
/** How long the start waits for the first probe. After that, the ports open and the process is not ready. */
const FIRST_RESULT_MS = 900;
/**
 * How long after the start a slow storage is logged as information instead of an error. On a busy host,
 * connecting and the first statements take seconds.
 */
const SLOW_START_MS = 30_000;
/** How many equal results in a row change the state to up or to down, so that one probe cannot change it. */
const CHANGE_AFTER = { up: 2, down: 3 };
/**
 * A lasting outage is logged again after a minute, or after ten seconds if it has a new reason. Reasons may
 * alternate with every probe.
 */
const OUTAGE_LINES = { periodMs: 60_000, maxKinds: 1, replaceAfterMs: 10_000 };

export type StorageState = { up: true } | { up: false; reason: string };

/**
 * Decides whether the storage, Cassandra or the embedded store, counts as up for readiness.
 *
 * Health checks must not add load to the storage, so they only read `state`. This class probes the storage
 * once a second, with at most one probe running. The first result sets the state. After that, only several
 * equal results in a row change it (CHANGE_AFTER), as with the thresholds of a Kubernetes probe.
 *
 * A timeout or an overload never changes the state from up to down: a slow cluster is slow for all processes,
 * and they would become unready together. The gauge `kask_storage_up` follows every single probe.
 */
@Injectable()
export class StorageHealthIndicator implements OnApplicationBootstrap, OnApplicationShutdown {
  /** The state that readiness reports. It can lag behind the latest probe. */
  state: StorageState = { up: false, reason: 'storage has not answered yet' };
  private latest: StorageState | undefined;
  private equalResults = 0;
  private timer: NodeJS.Timeout | undefined;
  private isProbing = false;
  /**
   * Until this time of `performance.now()`, a slow storage is not logged as an error. Set to 0 as soon as the
   * storage is up, or fails for another reason than slowness.
   */
  private startEndsAt = performance.now() + SLOW_START_MS;
  private loggedPhase: 'up' | 'starting' | 'down' = 'up';
  private readonly outageLines = new LogThrottle(OUTAGE_LINES);

  constructor(
    private readonly store: SessionStore,
    private readonly keyCheck: KeyCheckService,
    @InjectMetric('kask_storage_up') private readonly up: Gauge,
    @InjectMetric('kask_storage_failure_info') private readonly failure: Gauge<'reason'>,
    private readonly logger: PinoLogger,
    private readonly indicators: HealthIndicatorService,
  ) {}

  /** Returns Terminus's result under the name `key`. A caller passes `state` to replace the reason. */
  isHealthy(key: string, state = this.state): HealthIndicatorResult {
    const indicator = this.indicators.check(key);
    return state.up ? indicator.up() : indicator.down({ reason: state.reason });
  }

  /** Probes before the servers listen, so that with a healthy storage the first readiness check succeeds. */
  async onApplicationBootstrap(): Promise<void> {
    await Promise.race([this.probe(), sleep(FIRST_RESULT_MS, undefined, { ref: false })]);
    this.timer = setInterval(() => void this.probe(), PROBE_EVERY_MS).unref();
  }

  onApplicationShutdown(): void {
    clearInterval(this.timer);
  }

  private async probe(): Promise<void> {
    if (this.isProbing) return;
    this.isProbing = true;
    try {
      await this.store.probe();
      await this.keyCheck.probe();
      this.reportFailure('');
      this.update({ up: true });
    } catch (error) {
      this.reportFailure(error instanceof StorageError ? error.reason : 'internal error');
      const isSlow = error instanceof StorageError && error.isTimeoutOrOverload;
      if (!isSlow) this.startEndsAt = 0;
      if (this.state.up && isSlow) this.up.set(0);
      else this.update({ up: false, reason: describeCheckError(error) });
    }
    if (this.state.up) this.startEndsAt = 0;
    this.isProbing = false;
    this.log(this.state);
  }

  /** Replaces the only series of `kask_storage_failure_info`. The reason is empty after a success. */
  private reportFailure(reason: string): void {
    this.failure.reset();
    this.failure.set({ reason }, reason === '' ? 0 : 1);
  }

  private update(result: StorageState): void {
    const isFirst = this.latest === undefined;
    this.equalResults = result.up === this.latest?.up ? this.equalResults + 1 : 1;
    this.latest = result;
    this.up.set(result.up ? 1 : 0);
    const isChange = result.up !== this.state.up;
    const isConfirmed = this.equalResults >= CHANGE_AFTER[result.up ? 'up' : 'down'];
    if (isFirst || !isChange || isConfirmed) this.state = result;
  }

  /** Logs each change of the state at once, and a lasting outage again at intervals. */
  private log(state: StorageState): void {
    const isStarting = performance.now() < this.startEndsAt;
    const phase = state.up ? 'up' : isStarting ? 'starting' : 'down';
    if (phase !== this.loggedPhase) {
      this.loggedPhase = phase;
      this.outageLines.reset();
      if (state.up) this.logger.info({ msg: 'storage serves again' });
    }
    if (state.up || !this.outageLines.mayLog(state.reason)) return;
    if (isStarting) this.logger.info({ msg: 'waiting for the storage', reason: state.reason });
    else this.logger.error({ msg: 'storage does not serve', reason: state.reason });
  }
}
