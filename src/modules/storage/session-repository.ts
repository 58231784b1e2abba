import { RENEWALS_STAY_MS } from '../../config/sections/namespace-settings.js';
import { longestTtl, type NamespaceConfig } from '../../config/namespaces/namespaces.js';
import type { Settings } from '../../config/settings.js';
import { DecryptionError } from './encryption/encrypted-row.js';
import type { EncryptionKeyFiles } from './encryption/encryption-keys.js';
import type {
  DeleteOptions,
  DeleteOutcome,
  ReadOptions,
  Session,
  SessionStore,
  WriteOptions,
} from './session-store.js';
import { storageTimeoutMs, withTimeout } from './storage-timeout.js';
import { type Place, rowsOf, type SessionRow } from './session-rows.js';

type Location = Pick<NamespaceConfig, 'table' | 'key_file' | 'previous'>;

interface Dependencies {
  readonly store: SessionStore;
  readonly keyFiles: EncryptionKeyFiles;
  readonly settings: Settings;
}

/**
 * How much earlier a session's row in the previous place expires than its row in the present place. The margin is needed because
 * the TTL of the older row is set after the newer row is written, up to the time limit of a request later.
 */
const EXPIRY_MARGIN_SECONDS = 5;

/**
 * Reads and writes the sessions of a namespace.
 *
 * While they move to another table or key file, a session may be in several rows. All processes look them up in the same order,
 * the newest place first, and use the first row that exists (ADR 0009). So a write must not leave a newer row, and a delete must
 * include every row.
 */
export class SessionRepository {
  private readonly store: SessionStore;
  private readonly keyFiles: EncryptionKeyFiles;
  /** The present place, and the previous one while sessions move. */
  private readonly places: readonly Place[];
  private readonly timeoutMs: number;
  /** The longest TTL in any namespace with the same tables, because the sessions may come from another one. */
  private readonly maxTtlSeconds: number;

  constructor({ table, key_file, previous }: Location, { store, keyFiles, settings }: Dependencies) {
    this.store = store;
    this.keyFiles = keyFiles;
    this.timeoutMs = storageTimeoutMs(settings);
    const writtenFrom = previous ? Date.parse(previous.until) : 0;
    const places = [{ table, keyFile: keyFiles.open(key_file), writtenFrom }];
    if (previous)
      places.push({ table: previous.table, keyFile: keyFiles.open(previous.key_file), writtenFrom: 0 });
    this.places = places;
    const tables = places.map((place) => place.table);
    this.maxTtlSeconds = longestTtl(settings, tables) || Infinity;
  }

  get(key: string, options?: ReadOptions): Promise<Session | undefined> {
    const rows = rowsOf(key, this.places);
    return this.withTimeLimit(rows, this.find(rows, options));
  }

  set(key: string, value: Buffer, options: WriteOptions): Promise<void> {
    const rows = rowsOf(key, this.places);
    return this.withTimeLimit(rows, this.setIn(rows, value, options));
  }

  renew(key: string, options: WriteOptions): Promise<Session | undefined> {
    const rows = rowsOf(key, this.places);
    return this.withTimeLimit(rows, this.renewIn(rows, options));
  }

  delete(key: string, options?: Omit<DeleteOptions, 'alsoDelete'>): Promise<DeleteOutcome> {
    const [newest, ...older] = rowsOf(key, this.places);
    // No time limit here: it would turn a pending delete into a timeout.
    return this.store.delete(newest!, { ...options, alsoDelete: older.reverse() });
  }

  /** For a single row, the time limit of the store suffices. */
  private withTimeLimit<T>(rows: readonly SessionRow[], pending: Promise<T>): Promise<T> {
    if (rows.length === 1) return pending;
    return withTimeout(
      pending,
      this.timeoutMs,
      'the storage was too slow for all rows that may contain the session',
    );
  }

  private async find(rows: readonly SessionRow[], options?: ReadOptions): Promise<Session | undefined> {
    for (const row of rows) {
      const stored = await this.store.get(row, options);
      // The search ends here even if the value cannot be decrypted and counts as absent, because an older row has an outdated
      // value.
      if (stored) return this.decrypt(row, stored);
    }
    return undefined;
  }

  private async setIn(rows: readonly SessionRow[], value: Buffer, options: WriteOptions): Promise<void> {
    const written = writtenIndex(rows);
    const row = rows[written]!;
    const alsoDelete = rows.slice(0, written).reverse();
    await this.store.set(row, row.encrypt(value), { ...options, alsoDelete });
    await this.limitTtl(rows.slice(written + 1), options);
  }

  /**
   * Encrypts the session again and moves it to the row for writes, unless it is in a newer one. Otherwise, a session that is renewed
   * but never written would stay in the previous place forever.
   */
  private async renewIn(rows: readonly SessionRow[], options: WriteOptions): Promise<Session | undefined> {
    const written = writtenIndex(rows, Date.now() - RENEWALS_STAY_MS);
    for (const [i, row] of rows.entries()) {
      const target = Math.min(i, written);
      const rewrite = (stored: Buffer) => reencrypt(stored, row, rows[target]!);
      const renewed = await this.store.renew(row, { ...options, rewrite });
      if (!renewed) continue;
      await this.limitTtl(rows.slice(target + 1), options);
      return this.decrypt(row, renewed);
    }
    return undefined;
  }

  /** Older rows must not outlive the newer one: the session would reappear with an old value. */
  private async limitTtl(rows: readonly SessionRow[], { ttlSeconds, trace }: WriteOptions): Promise<void> {
    if (ttlSeconds === 0 || ttlSeconds >= this.maxTtlSeconds) return;
    const longest = Math.max(1, ttlSeconds - EXPIRY_MARGIN_SECONDS);
    for (const row of rows) {
      const stored = await this.store.get(row, { trace });
      const isLonger = stored && (stored.ttlSeconds === 0 || stored.ttlSeconds > longest);
      // A renewal, because it does not overwrite a concurrent write.
      if (isLonger) await this.store.renew(row, { ttlSeconds: longest, trace });
    }
  }

  /** Returns undefined for a value that no process can decrypt. */
  private decrypt(row: SessionRow, stored: Session): Session | undefined {
    const { reads, failures } = this.keyFiles;
    try {
      const { value, keyName } = row.decrypt(stored.value);
      reads.inc({ row: row.name, key: keyName });
      return { value, ttlSeconds: stored.ttlSeconds };
    } catch (error) {
      if (!(error instanceof DecryptionError)) throw error;
      failures.inc({ reason: error.reason });
      if (error.reason === 'unknown_key') throw error;
      return undefined;
    }
  }
}

/** Returns the index of the row to which sessions are written at the given time. */
function writtenIndex(rows: readonly SessionRow[], time = Date.now()): number {
  const newest = rows.findIndex(({ writtenFrom }) => writtenFrom <= time);
  return newest === -1 ? rows.length - 1 : newest;
}

/** Returns undefined for a value that cannot be decrypted: the renewal then leaves it as it is. */
function reencrypt(
  stored: Buffer,
  from: SessionRow,
  to: SessionRow,
): { row: SessionRow; value: Buffer } | undefined {
  try {
    return { row: to, value: to.encrypt(from.decrypt(stored).value) };
  } catch (error) {
    if (error instanceof DecryptionError) return undefined;
    throw error;
  }
}
