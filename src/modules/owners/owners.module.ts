import { Module } from '@nestjs/common';
import { LimitsModule } from '../limits/limits.module.js';
import { StorageModule } from '../storage/storage.module.js';
import { OwnerIndex } from './owner-index.js';
import { OwnersService } from './owners.service.js';

const providers = [OwnerIndex, OwnersService];

@Module({ imports: [LimitsModule, StorageModule], providers, exports: providers })
export class OwnersModule {}
