import { Module } from '@nestjs/common';
import { TracerService } from './tracer.service.js';
import { tracingMetrics } from './tracing.metrics.js';

@Module({ providers: [TracerService, ...tracingMetrics], exports: [TracerService] })
export class TracingModule {}
