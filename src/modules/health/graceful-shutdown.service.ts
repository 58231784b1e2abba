import { setTimeout as sleep } from 'node:timers/promises';
import { type BeforeApplicationShutdown, Injectable } from '@nestjs/common';
import { PinoLogger } from 'nestjs-pino';
import { DRAIN_SHARE, Settings } from '../../config/settings.js';
import { ServersService } from '../../http/servers.service.js';
import { ReadinessService } from './readiness.service.js';

/**
 * A draining process closes its idle connections once no request has arrived for this long. Each connection
 * brings at most one more request, so that time comes soon, and a further request is then unlikely.
 */
const QUIET_MS = 1_000;

/**
 * Reports that the service is not ready, serves until load balancers have noticed, and finishes the running
 * requests. Providers that requests need, such as the store, close after that, in `onApplicationShutdown`.
 */
@Injectable()
export class GracefulShutdownService implements BeforeApplicationShutdown {
  /** The number of requests that were still running when the time for draining ended. */
  requestsCutOff = 0;
  /** The signal that stops the process. Nest passes one to the hooks only with `enableShutdownHooks`. */
  signal: string | undefined;
  private readonly delay = new AbortController();

  constructor(
    private readonly readiness: ReadinessService,
    private readonly servers: ServersService,
    private readonly settings: Settings,
    private readonly logger: PinoLogger,
  ) {}

  /**
   * Serves for `shutdown_delay_ms`, and then drains the main port. Skips the delay if no signal caused the
   * shutdown, as when a test closes the application.
   */
  async beforeApplicationShutdown(signal = this.signal): Promise<void> {
    const { shutdown_delay_ms: delay_ms, shutdown_timeout_ms: timeoutMs } = this.settings;
    this.readiness.shutDown();
    if (signal) {
      this.logger.info({ signal, delay_ms }, 'shutting down: not ready, still serving');
      await sleep(delay_ms, undefined, { signal: this.delay.signal }).catch(() =>
        this.logger.info(
          { signal: this.delay.signal.reason as string },
          'second signal: draining without further delay',
        ),
      );
    }
    const idle = { quietMs: signal ? Math.min(QUIET_MS, delay_ms) : 0, signal: this.delay.signal };
    const requests = (this.requestsCutOff = await this.servers.drain(timeoutMs * DRAIN_SHARE, idle));
    if (requests > 0) this.logger.error({ requests }, 'shutdown timed out: requests in flight were cut off');
  }

  /** Ends the delay, and the wait for idle connections, because of a second signal. */
  skipDelay(signal: string): void {
    this.delay.abort(signal);
  }
}
