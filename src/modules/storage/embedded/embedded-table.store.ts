import { Injectable } from '@nestjs/common';
import { RequestContextService } from '../request-context.service.js';
import type { Session } from '../session.store.js';
import { type StoredRecord, type StoredRow, TableStore } from '../table.store.js';
import { EmbeddedSessionStore } from './embedded-session.store.js';
import { keyRecordRow } from './table-rows.js';

/** Keeps the key record of each table in the file of the embedded store. */
@Injectable()
export class EmbeddedTableStore extends TableStore {
  constructor(
    private readonly store: EmbeddedSessionStore,
    private readonly contexts: RequestContextService,
  ) {
    super();
  }

  readKeyRecord(table: string): Promise<StoredRecord | undefined> {
    return this.store.get(keyRecordRow(table));
  }

  writeKeyRecord(table: string, { value, ttlSeconds }: Session): Promise<void> {
    return this.store.set(keyRecordRow(table), value, { ...this.contexts.create(), ttlSeconds });
  }

  // eslint-disable-next-line @typescript-eslint/require-await -- an exception has to become a rejection
  async sampleRows(table: string, visit: (row: StoredRow) => void): Promise<void> {
    this.store.sampleRows(table, visit);
  }

  /** There are no replicas that could miss a delete. */
  readGraceSeconds(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  longestTtlSeconds(): number {
    return Infinity;
  }
}
