import { Module } from '@nestjs/common';
import { HttpServerModule } from '../../../http/http-server.module.js';
import { AccessModule } from '../../access/access.module.js';
import { NamespacesModule } from '../../namespaces/namespaces.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { DiagnosisController } from './diagnosis.controller.js';
import { RecentFailuresService } from './recent-failures.service.js';

/** Serves /metrics/diagnosis. */
@Module({
  imports: [AccessModule, HttpServerModule, NamespacesModule, StorageModule],
  controllers: [DiagnosisController],
  providers: [RecentFailuresService],
})
export class DiagnosisModule {}
