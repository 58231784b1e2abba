import { Module } from '@nestjs/common';
import { LimitsModule } from '../limits/limits.module.js';
import { StorageModule } from '../storage/storage.module.js';
import { LockQueues } from './lock-queues.js';
import { LockReleases } from './lock-releases.js';
import { LocksService } from './locks.service.js';

@Module({
  imports: [LimitsModule, StorageModule],
  providers: [LocksService, LockQueues, LockReleases],
  exports: [LocksService],
})
export class LocksModule {}
