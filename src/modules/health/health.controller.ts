import {
  All,
  type ArgumentsHost,
  Catch,
  Controller,
  type ExceptionFilter,
  Req,
  ServiceUnavailableException,
  UseFilters,
} from '@nestjs/common';
import { HealthCheck, type HealthCheckResult, HealthCheckService } from '@nestjs/terminus';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { type BuildInfo, buildInfo } from '../../config/build-info.js';
import { isOnManagementPort } from '../../http/connections/connections.service.js';
import { ServedOn } from '../../http/served-on.decorator.js';
import { Public } from '../access/access.decorators.js';
import { ReadinessService } from './readiness.service.js';
import { type StorageState, StorageHealthIndicator } from './storage.health.js';

/** Sends the report of a failed check as it is, instead of a problem document. */
@Catch(ServiceUnavailableException)
class HealthReportFilter implements ExceptionFilter<ServiceUnavailableException> {
  catch(report: ServiceUnavailableException, host: ArgumentsHost): void {
    void host.switchToHttp().getResponse<FastifyReply>().code(report.getStatus()).send(report.getResponse());
  }
}

/** Answers every method, because load balancers also send OPTIONS and others. */
@Controller('healthz')
@Public()
@UseFilters(HealthReportFilter)
export class HealthController {
  constructor(
    private readonly health: HealthCheckService,
    private readonly readiness: ReadinessService,
    private readonly storage: StorageHealthIndicator,
  ) {}

  /** Always 200, like the Go service. The state of the storage is that of the last probe. */
  @All()
  @ServedOn('both', { ignoresBody: true })
  describe(@Req() request: FastifyRequest): BuildInfo & { storage: StorageState } {
    return { ...buildInfo, storage: this.storageStateFor(request) };
  }

  /** 200 if the process answers. An outage of Cassandra must not restart every pod, so the storage is not checked. */
  @All('live')
  @ServedOn('both', { ignoresBody: true })
  @HealthCheck()
  live(): Promise<HealthCheckResult> {
    return this.health.check([]);
  }

  /** 200 if the service should get requests, 503 with the reasons otherwise. */
  @All('ready')
  @ServedOn('both', { ignoresBody: true })
  @HealthCheck()
  ready(@Req() request: FastifyRequest): Promise<HealthCheckResult> {
    return this.health.check([
      () => this.readiness.isHealthy('service'),
      () => this.storage.isHealthy('storage', this.storageStateFor(request)),
    ]);
  }

  /** A reason can name nodes, tables and the role, and the session port answers strangers. */
  private storageStateFor({ raw }: FastifyRequest): StorageState {
    const { state } = this.storage;
    return state.up || isOnManagementPort(raw)
      ? state
      : { up: false, reason: 'storage does not serve; the log says why' };
  }
}
