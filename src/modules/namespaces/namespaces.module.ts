import { Module } from '@nestjs/common';
import { SessionHash } from '../../logging/session-hash.js';
import { Namespaces } from './namespaces.js';
import { namespacesMetrics } from './namespaces.metrics.js';
import { RecentWrites } from './recent-writes.js';

@Module({
  providers: [SessionHash, RecentWrites, Namespaces, ...namespacesMetrics],
  exports: [SessionHash, RecentWrites, Namespaces],
})
export class NamespacesModule {}
