import { stat } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, type OnApplicationBootstrap } from '@nestjs/common';
import { type HealthIndicatorResult, HealthIndicatorService } from '@nestjs/terminus';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import type { Gauge } from 'prom-client';
import { Settings } from '../../config/settings.js';
import { ServersService } from '../../http/servers.service.js';
import { LogThrottle } from '../../logging/log-throttle.js';
import { StorageHealthIndicator } from './storage.health.js';

/**
 * How often Kask checks whether `depool_file` exists. It polls because a file watcher can miss a change,
 * after which the service would stay depooled.
 */
const CHECK_EVERY_MS = 500;

/**
 * Reports whether load balancers should send requests to this process: not while it shuts down, or while
 * `depool_file` exists. Requests that still arrive are served.
 *
 * A load balancer moves only new connections away from a process that is not ready. So a process recycles its
 * connections while it is depooled or its storage is down. In a shutdown, ServersService closes them.
 */
@Injectable()
export class ReadinessService implements OnApplicationBootstrap {
  private isShuttingDown = false;
  private isDepooled = false;
  /** Logs a lasting error of the check of `depool_file` only once. */
  private readonly failures = new LogThrottle({ maxKinds: 1 });

  constructor(
    private readonly indicators: HealthIndicatorService,
    servers: ServersService,
    storage: StorageHealthIndicator,
    private readonly settings: Settings,
    private readonly logger: PinoLogger,
    @InjectMetric('kask_pooled') private readonly pooled: Gauge,
  ) {
    pooled.set(1);
    servers.recycleConnectionsWhile(() => this.isDepooled || !storage.state.up);
  }

  async onApplicationBootstrap(): Promise<void> {
    const { depool_file: file } = this.settings;
    if (file === undefined) return;
    await this.checkFile(file);
    void this.pollFile(file);
  }

  /** Makes the process unready for good. */
  shutDown(): void {
    this.isShuttingDown = true;
  }

  /** Returns Terminus's result under the name `key`: up, or down with the reason. */
  isHealthy(key: string): HealthIndicatorResult {
    const service = this.indicators.check(key);
    if (this.isShuttingDown) return service.down({ reason: 'shutting down' });
    return this.isDepooled ? service.down({ reason: 'depooled' }) : service.up();
  }

  private async pollFile(file: string): Promise<void> {
    while (!this.isShuttingDown) {
      await sleep(CHECK_EVERY_MS, undefined, { ref: false });
      await this.checkFile(file);
    }
  }

  private async checkFile(file: string): Promise<void> {
    const error = await stat(file).then(
      () => undefined,
      ({ code = 'unknown error' }: NodeJS.ErrnoException) => code,
    );
    if (error === undefined || error === 'ENOENT') {
      this.failures.reset();
      this.setDepooled(error === undefined, file);
    } else if (this.failures.mayLog(error)) {
      // The state does not change: a wrong file mode must not depool every instance.
      this.logger.error({ file, reason: error }, 'depool_file cannot be checked');
    }
  }

  private setDepooled(isDepooled: boolean, file: string): void {
    if (isDepooled === this.isDepooled || this.isShuttingDown) return;
    this.isDepooled = isDepooled;
    this.pooled.set(isDepooled ? 0 : 1);
    if (isDepooled) this.logger.warn({ file }, 'depooled: not ready, still serving');
    else this.logger.info({ file }, 'pooled again');
  }
}
