import { Module } from '@nestjs/common';
import { reloadRefusedMetric } from '../../config/files/reload.metrics.js';
import { SessionHash } from '../../logging/session-hash.js';
import { StorageModule } from '../storage/storage.module.js';
import { Namespaces } from './namespaces.js';
import { namespacesMetrics } from './namespaces.metrics.js';
import { RecentWrites } from './recent-writes.js';
import { TopController } from './top.controller.js';

@Module({
  imports: [StorageModule],
  providers: [SessionHash, RecentWrites, Namespaces, reloadRefusedMetric, ...namespacesMetrics],
  exports: [SessionHash, RecentWrites, Namespaces],
})
export class NamespacesModule {}

/** Only imported if there is a management port. */
@Module({ imports: [NamespacesModule], controllers: [TopController] })
export class TopModule {}
