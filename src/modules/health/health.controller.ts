import {
  All,
  type ArgumentsHost,
  Catch,
  Controller,
  type ExceptionFilter,
  ServiceUnavailableException,
  UseFilters,
} from '@nestjs/common';
import { HealthCheck, type HealthCheckResult, HealthCheckService } from '@nestjs/terminus';
import type { FastifyReply } from 'fastify';
import { type BuildInfo, buildInfo } from '../../config/build-info.js';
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
  describe(): BuildInfo & { storage: StorageState } {
    return { ...buildInfo, storage: this.storage.state };
  }

  /** 200 if the process answers. An outage of Cassandra must not restart every pod, so the storage is not checked. */
  @All('live')
  @HealthCheck()
  live(): Promise<HealthCheckResult> {
    return this.health.check([]);
  }

  /** 200 if the service should get requests, 503 with the reasons otherwise. */
  @All('ready')
  @HealthCheck()
  ready(): Promise<HealthCheckResult> {
    return this.health.check([
      () => this.readiness.isHealthy('service'),
      () => this.storage.isHealthy('storage'),
    ]);
  }
}
