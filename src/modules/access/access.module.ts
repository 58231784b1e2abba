import { Module } from '@nestjs/common';
import { APP_GUARD } from '@nestjs/core';
import { reloadRefusedMetric } from '../../config/reload.metrics.js';
import { HttpServerModule } from '../../http/http-server.module.js';
import { AccessGuard } from './access.guard.js';
import { accessMetrics } from './access.metrics.js';
import { AuthorizationReloadService } from './authorization-reload.service.js';
import { CertificateUsage } from './certificate-usage.js';

/** Guards all routes of the application. */
@Module({
  imports: [HttpServerModule],
  providers: [
    AccessGuard,
    AuthorizationReloadService,
    CertificateUsage,
    { provide: APP_GUARD, useExisting: AccessGuard },
    reloadRefusedMetric,
    ...accessMetrics,
  ],
})
export class AccessModule {}
