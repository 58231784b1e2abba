import { Module } from '@nestjs/common';
import { reloadRefusedMetric } from '../../config/files/reload.metrics.js';
import { SettingsModule } from '../../config/settings.module.js';
import { LoggingModule } from '../../logging/logging.module.js';
import { SessionHash } from '../../logging/session-hash.service.js';
import { Namespaces } from './namespaces.service.js';
import { NamespaceMetrics, namespacesMetrics } from './namespaces.metrics.js';
import { RecentWrites } from './recent-writes.service.js';
import { TopController } from './top.controller.js';

@Module({
  imports: [SettingsModule, LoggingModule],
  providers: [SessionHash, RecentWrites, Namespaces, reloadRefusedMetric, ...namespacesMetrics],
  exports: [SessionHash, RecentWrites, Namespaces, NamespaceMetrics],
})
export class NamespacesModule {}

/** Only imported if there is a management port. */
@Module({ imports: [NamespacesModule], controllers: [TopController] })
export class TopModule {}
