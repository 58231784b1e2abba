import type { Session } from '../session.store.js';
import type { StoredRecord, StoredRow, TableReader } from '../table.store.js';
import { ROW_PREFIX } from './encrypted-row.js';
import { HEADER_BYTES, type KeyName, MAGIC } from './encryption-keys.js';

/** The keys with which a session is stored. A session without encryption has neither. */
export interface SessionKeys {
  /** Unknown for a sampled row, whose key does not reveal the secret that has hashed it. */
  readonly row?: KeyName;
  readonly value?: KeyName;
}

/** An entry of the key record: the table may have sessions with these keys. */
export interface KeyUse extends SessionKeys {
  /** When the last of these sessions has expired, in milliseconds since the epoch, or Infinity. */
  readonly until: number;
}

/**
 * A line of the stored record: `until` or `never`, the row secret and the value key, each as `ID:NAME` or
 * `-`.
 */
const LINE = /^(\d{1,15}|never) (?:-|([0-9a-f]{16}):([\w.-]{0,32})) (?:-|([0-9a-f]{16}):([\w.-]{0,32}))$/gm;

/** Says which keys the sessions of a table need, and for how long. It contains no secret (ADR 0035). */
export class KeyRecord {
  private readonly entries = new Map<string, KeyUse>();

  constructor(...uses: KeyUse[]) {
    this.add(...uses);
  }

  /** Reads the stored bytes. Leaves out lines of an unknown form. */
  static parse(stored: Pick<StoredRecord, 'value'> | undefined): KeyRecord {
    const record = new KeyRecord();
    for (const [, until, rowId, rowName, id, name] of stored?.value.toString().matchAll(LINE) ?? []) {
      const row = rowId ? { id: rowId, name: rowName! } : undefined;
      const value = id ? { id, name: name! } : undefined;
      record.add({ row, value, until: until === 'never' ? Infinity : Number(until) });
    }
    return record;
  }

  /**
   * Derives a record from some rows, for a table that only the Go service or a Kask without records has
   * written to.
   */
  static async sample(reader: TableReader, table: string): Promise<KeyRecord> {
    const record = new KeyRecord();
    const visit = ({ key, value, ttlSeconds }: StoredRow): void => {
      const until = expiryOf(ttlSeconds);
      if (!key.startsWith(ROW_PREFIX)) record.add({ until });
      else if (value.length > HEADER_BYTES && MAGIC.compare(value, 0, MAGIC.length) === 0)
        record.add({ value: { id: value.toString('hex', MAGIC.length, HEADER_BYTES), name: '' }, until });
    };
    await reader.sampleRows(table, visit).catch((error: unknown) => {
      // A scan that fails after some rows is a smaller sample.
      if (record.uses.length === 0) throw error;
    });
    return record;
  }

  /** The entries that have not expired. */
  get uses(): KeyUse[] {
    const now = Date.now();
    return [...this.entries.values()].filter(({ until }) => until > now);
  }

  /** Returns when the last session with these keys has expired, or 0 if the record does not have the keys. */
  until(keys: SessionKeys): number {
    return this.entries.get(idOf(keys))?.until ?? 0;
  }

  /** Adds entries. Of two with the same keys, the later expiry stays. */
  add(...uses: KeyUse[]): void {
    for (const use of uses) if (use.until > this.until(use)) this.entries.set(idOf(use), use);
  }

  /**
   * Returns the bytes to store. They expire with the last entry, because a row without expiry would keep
   * Cassandra from dropping a file of expired sessions. They do not expire before the replaced bytes: after a
   * write from a clock that is ahead, an expired row would hide all writes until that time.
   */
  serialize(replaced: StoredRecord | undefined): Session {
    const { uses } = this;
    const format = (key?: KeyName): string => (key ? `${key.id}:${key.name}` : '-');
    const lines = uses.map(
      ({ until, row, value }) => `${until === Infinity ? 'never' : until} ${format(row)} ${format(value)}\n`,
    );
    const seconds = uses.map(({ until }) => Math.ceil((until - Date.now()) / 1000));
    const ttlSeconds = Math.max(1, replaced?.ttlSeconds ?? 1, ...seconds);
    return { value: Buffer.from(lines.join('')), ttlSeconds: ttlSeconds === Infinity ? 0 : ttlSeconds };
  }
}

/** Returns when a TTL ends, in milliseconds since the epoch. A TTL of 0 never ends. */
export function expiryOf(ttlSeconds: number): number {
  return Date.now() + (ttlSeconds || Infinity) * 1000;
}

function idOf({ row, value }: SessionKeys): string {
  return `${row?.id} ${value?.id}`;
}
