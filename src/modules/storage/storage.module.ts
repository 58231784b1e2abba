import { type DynamicModule, Module, type Provider, type Type } from '@nestjs/common';
import type { Settings } from '../../config/settings.js';
import { ConcurrencyLimit } from './concurrency-limit.js';
import { EncryptionKeyFiles } from './encryption/encryption-keys.js';
import { BACKING_STORE, LimitedSessionStore } from './limited-session-store.js';
import { MeasuredSessionStore } from './measured-session-store.js';
import { SessionStore } from './session-store.js';
import { storageMetrics } from './storage.metrics.js';

/** Provides the SessionStore that the setting `storage` selects. */
@Module({})
export class StorageModule {
  static async register(storage: Settings['storage']): Promise<DynamicModule> {
    const [Store, ...dependencies] = await (storage === 'cassandra' ? cassandra() : embedded());
    return {
      module: StorageModule,
      providers: [
        { provide: SessionStore, useClass: MeasuredSessionStore },
        LimitedSessionStore,
        ConcurrencyLimit,
        { provide: BACKING_STORE, useExisting: Store },
        Store,
        ...dependencies,
        EncryptionKeyFiles,
        ...storageMetrics,
      ],
      exports: [SessionStore, EncryptionKeyFiles],
    };
  }
}

type StoreWithDependencies = [Type<SessionStore>, ...Provider[]];

// Imported on demand: a service uses either the driver of Cassandra or LMDB, and the other one would cost memory.

async function cassandra(): Promise<StoreWithDependencies> {
  return (await import('./cassandra/cassandra.providers.js')).cassandraProviders;
}

async function embedded(): Promise<StoreWithDependencies> {
  const { EmbeddedSessionStore } = await import('./embedded/embedded-session-store.js');
  const { embeddedMetrics } = await import('./embedded/embedded.metrics.js');
  return [EmbeddedSessionStore, ...embeddedMetrics];
}
