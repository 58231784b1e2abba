import { Module } from '@nestjs/common';
import { Tracer } from './tracer.service.js';
import { tracingMetrics } from './tracing.metrics.js';

@Module({ providers: [Tracer, ...tracingMetrics], exports: [Tracer] })
export class TracingModule {}
