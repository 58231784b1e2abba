import { Module } from '@nestjs/common';
import { TracerService } from './tracer.service.js';

@Module({ providers: [TracerService], exports: [TracerService] })
export class TracingModule {}
