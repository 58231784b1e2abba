import { type DynamicModule, Module } from '@nestjs/common';
import { TerminusModule } from '@nestjs/terminus';
import { makeGaugeProvider } from '@willsoto/nestjs-prometheus';
import { HttpModule } from '../../http/http.module.js';
import { HealthController } from './health.controller.js';
import { Readiness } from './readiness.js';
import { StorageProbe } from './storage-probe.js';

@Module({
  // Terminus would log every health check that fails; StorageProbe logs each outage once.
  imports: [TerminusModule.forRoot({ logger: false }), HttpModule],
  controllers: [HealthController],
  providers: [
    Readiness,
    StorageProbe,
    makeGaugeProvider({ name: 'kask_pooled', help: '0 while the file depool_file exists' }),
    makeGaugeProvider({ name: 'kask_storage_up', help: '1 if the last probe of the storage succeeded' }),
  ],
})
export class HealthModule {
  /** @param storage the result of `StorageModule.register` */
  static register(storage: Promise<DynamicModule>): DynamicModule {
    return { module: HealthModule, imports: [storage] };
  }
}
