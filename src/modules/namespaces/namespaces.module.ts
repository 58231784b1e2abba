import { type DynamicModule, Module } from '@nestjs/common';
import { reloadRefusedMetric } from '../../config/reload.metrics.js';
import type { Settings } from '../../config/settings.js';
import { SessionHash } from '../../logging/session-hash.js';
import { Namespaces } from './namespaces.js';
import { namespacesMetrics } from './namespaces.metrics.js';
import { RecentWrites } from './recent-writes.js';
import { TopController } from './top.controller.js';

@Module({
  providers: [SessionHash, RecentWrites, Namespaces, reloadRefusedMetric, ...namespacesMetrics],
  exports: [SessionHash, RecentWrites, Namespaces],
})
export class NamespacesModule {
  /**
   * Serves /top if there is a management port.
   *
   * @param storage the result of `StorageModule.register`
   */
  static register({ management }: Settings, storage: Promise<DynamicModule>): DynamicModule {
    return { module: NamespacesModule, imports: [storage], controllers: management ? [TopController] : [] };
  }
}
