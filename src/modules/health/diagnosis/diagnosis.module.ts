import { Module } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { HttpServerModule } from '../../../http/http-server.module.js';
import { DiagnosisController } from './diagnosis.controller.js';
import { RecentFailuresService } from './recent-failures.service.js';
import { RefusalsFilter } from './refusals.filter.js';

/** Serves /metrics/diagnosis. Import it after HttpServerModule: Nest tries the last global filter first. */
@Module({
  imports: [HttpServerModule],
  controllers: [DiagnosisController],
  providers: [RecentFailuresService, RefusalsFilter, { provide: APP_FILTER, useExisting: RefusalsFilter }],
})
export class DiagnosisModule {}
