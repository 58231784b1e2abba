import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, type OnApplicationBootstrap, type OnApplicationShutdown } from '@nestjs/common';
import { type HealthIndicatorResult, HealthIndicatorService } from '@nestjs/terminus';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import type { Gauge } from 'prom-client';
import { SessionStore } from '../storage/session.store.js';
import { describeProbeError, StorageError } from '../storage/storage-error.js';

const INTERVAL_MS = 1_000;
/** How long the start waits for the first result. */
const FIRST_RESULT_MS = 900;
/** On a busy host, connecting and the first statements take seconds. For this long after the start, that is no error. */
const SLOW_START_MS = 30_000;
/** How many equal results in a row change the state. */
const CHANGE_AFTER = { up: 2, down: 3 };
/** An outage is logged again after REPEAT_LOG_MS. A new reason is logged sooner, but not at once, because reasons may alternate. */
const REPEAT_LOG_MS = 60_000;
const REPEAT_LOG_WITH_NEW_REASON_MS = 10_000;

export type StorageState = { up: true } | { up: false; reason: string };

/**
 * The health indicator of the Cassandra cluster, or of the embedded store. It probes once a second, so that the load on the
 * cluster does not depend on the number of health checks.
 */
@Injectable()
export class StorageHealthIndicator implements OnApplicationBootstrap, OnApplicationShutdown {
  /** The state for readiness. */
  state: StorageState = { up: false, reason: 'storage has not answered yet' };
  private latest: StorageState | undefined;
  private equalResults = 0;
  private timer: NodeJS.Timeout | undefined;
  private isRunning = false;
  /**
   * Until this time of `performance.now()`, a slow storage is not logged as an error. Set to 0 as soon as the storage is up, or
   * fails for another reason than slowness.
   */
  private startEndsAt = performance.now() + SLOW_START_MS;
  /** What was logged last, and when. The reason is empty if the storage was up. */
  private logged = { reason: '', at: 0, isStarting: false };

  constructor(
    private readonly store: SessionStore,
    @InjectMetric('kask_storage_up') private readonly up: Gauge,
    private readonly logger: PinoLogger,
    private readonly indicators: HealthIndicatorService,
  ) {}

  isHealthy(key: string, state = this.state): HealthIndicatorResult {
    const indicator = this.indicators.check(key);
    return state.up ? indicator.up() : indicator.down({ reason: state.reason });
  }

  /** Runs before the servers listen, so that the service is ready from its first response on. */
  async onApplicationBootstrap(): Promise<void> {
    await Promise.race([this.probe(), sleep(FIRST_RESULT_MS, undefined, { ref: false })]);
    this.timer = setInterval(() => void this.probe(), INTERVAL_MS).unref();
  }

  onApplicationShutdown(): void {
    clearInterval(this.timer);
  }

  private async probe(): Promise<void> {
    if (this.isRunning) return;
    this.isRunning = true;
    try {
      await this.store.probe();
      this.update({ up: true });
    } catch (error) {
      const isSlow = error instanceof StorageError && error.isTimeoutOrOverload;
      if (!isSlow) this.startEndsAt = 0;
      // A slow cluster is slow for all processes. If they became unready together, nothing would serve the site.
      if (this.state.up && isSlow) this.up.set(0);
      else this.update({ up: false, reason: describeProbeError(error) });
    }
    if (this.state.up) this.startEndsAt = 0;
    this.isRunning = false;
    this.log(this.state, performance.now());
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

  private log(state: StorageState, now: number): void {
    const reason = state.up ? '' : state.reason;
    const { reason: previous, at } = this.logged;
    const isStarting = now < this.startEndsAt;
    const isChange =
      (reason === '') !== (previous === '') || (!state.up && isStarting !== this.logged.isStarting);
    const repeatMs = reason === previous ? REPEAT_LOG_MS : REPEAT_LOG_WITH_NEW_REASON_MS;
    if (!isChange && (state.up || now - at < repeatMs)) return;
    if (state.up) this.logger.info({ msg: 'storage serves again' });
    else if (isStarting) this.logger.info({ msg: 'waiting for the storage', reason });
    else this.logger.error({ msg: 'storage does not serve', reason });
    this.logged = { reason, at: now, isStarting };
  }
}
