import { Module } from '@nestjs/common';
import { SettingsModule } from '../../config/settings.module.js';
import { LoggingModule } from '../../logging/logging.module.js';
import { NamespacesService } from './namespaces.service.js';
import { NamespaceMetrics, namespacesMetrics } from './namespaces.metrics.js';
import { RecentWritesService } from './recent-writes.service.js';
import { TopController } from './top.controller.js';

@Module({
  imports: [SettingsModule, LoggingModule],
  providers: [RecentWritesService, NamespacesService, ...namespacesMetrics],
  exports: [RecentWritesService, NamespacesService, NamespaceMetrics],
})
export class NamespacesModule {}

/** Only imported if there is a management port. */
@Module({ imports: [NamespacesModule], controllers: [TopController] })
export class TopModule {}
