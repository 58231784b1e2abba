import { Module } from '@nestjs/common';
import { makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import { ReloadService } from './reload.service.js';
import { TlsValidityMetrics } from './tls-validity.metrics.js';

@Module({
  providers: [
    ReloadService,
    TlsValidityMetrics,
    makeGaugeProvider({
      name: 'kask_reload_refused',
      help: '1 while a changed file cannot be used, and the previous content stays in use',
      labelNames: ['file'],
    }),
  ],
  exports: [ReloadService, TlsValidityMetrics],
})
export class ReloadModule {}
