import { Injectable } from '@nestjs/common';
import { PinoLogger } from 'nestjs-pino';
import { defaultTable } from '../../../config/namespaces/namespaces.js';
import { Settings } from '../../../config/settings.js';
import { LoadSheddingService } from '../load-shedding/load-shedding.service.js';
import { TableStore } from '../table.store.js';
import type { EncryptionKeyFile } from './encryption-keys.js';
import { TableKeys } from './table-keys.js';

/** Keeps the process from serving a table with keys that cannot read its sessions (ADR 0035). */
@Injectable()
export class KeyCheckService {
  private readonly tables = new Map<string, TableKeys>();
  private hasSucceeded = false;

  constructor(
    private readonly store: TableStore,
    private readonly shedding: LoadSheddingService,
    private readonly settings: Settings,
    private readonly logger: PinoLogger,
  ) {}

  /** Notes that the process keeps sessions in a table with a key file, or without encryption. */
  addPlace(table: string, file: EncryptionKeyFile | undefined): void {
    const keys =
      this.tables.get(table) ??
      new TableKeys(table, this.store, {
        hasRoom: () => this.shedding.hasFreeSlot,
        onSampleFailed: ({ message: reason }) =>
          this.logger.warn({ msg: 'cannot check the keys of older sessions', table, reason }),
      });
    keys.files.add(file);
    this.tables.set(table, keys);
  }

  /** Returns the keys of a table that has been passed to `addPlace`. */
  keysOf(table: string): TableKeys {
    return this.tables.get(table)!;
  }

  /** Returns the tables that have a place with this key file. */
  tablesOf(file: EncryptionKeyFile): TableKeys[] {
    return [...this.tables.values()].filter(({ files }) => files.has(file));
  }

  /**
   * The part of the storage probe that rejects with a StorageError for wrong keys. It also keeps the records
   * up to date. After its first success, only the default table counts: a fault of one namespace must not
   * make all running processes unready.
   */
  async probe(): Promise<void> {
    for (const keys of this.tables.values()) keys.poll();
    const tables = this.hasSucceeded ? [defaultTable(this.settings)] : [...this.tables.keys()];
    await Promise.all(tables.map((table) => this.keysOf(table).assertAccepted()));
    this.hasSucceeded = true;
  }
}
