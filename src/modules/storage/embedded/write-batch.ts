import { DiskSpace } from './disk-space.js';
import type { Environment } from './environment.js';
import { decodeRecord, encodeRecord, indexKey, indexedKeyOf, type StoredSession } from './record.js';

const EMPTY = Buffer.alloc(0);

/**
 * The writes of one commit. They are collected before LMDB gets any of them, so that a write that cannot be made fails alone.
 * Only one batch exists at a time, so a session cannot change between reading and writing it.
 *
 * The expiry index has an entry for each session that expires, at its expiry or earlier. When a session is renewed, its entry
 * stays: moving it would write more pages than the session itself. ExpirySweeper moves the entry when its time has come.
 */
export class WriteBatch {
  readonly space: DiskSpace;
  readonly now = Date.now();
  /** Records by session key; `undefined` deletes the session. */
  private readonly records = new Map<string, Buffer | undefined>();
  private readonly indexChanges: { key: Buffer; isAdded: boolean }[] = [];

  constructor(private readonly environment: Environment) {
    this.space = new DiskSpace(environment);
  }

  /** Returns the value as earlier writes of this batch leave it, unless the session has expired. */
  get(key: string): Buffer | undefined {
    const session = this.find(key);
    return session && session.expiresAt > this.now ? session.value : undefined;
  }

  set(key: string, value: Buffer, ttlSeconds: number): void {
    const expiresAt = ttlSeconds === 0 ? Infinity : this.now + ttlSeconds * 1000;
    const previous = this.find(key);
    const isIndexed = previous && previous.indexedAt > this.now && previous.indexedAt <= expiresAt;
    const indexedAt = isIndexed ? previous.indexedAt : expiresAt;
    // Encoding comes first: it throws if the memory does not suffice, and then nothing may have changed.
    const record = encodeRecord({ value, expiresAt, indexedAt });
    if (!isIndexed) {
      if (previous) this.removeFromIndex(key, previous);
      this.addToIndex(key, indexedAt);
    }
    this.records.set(key, record);
  }

  delete(key: string): void {
    const previous = this.find(key);
    if (previous) this.removeFromIndex(key, previous);
    this.records.set(key, undefined);
  }

  /** Removes an entry of the expiry index whose time has come. Returns whether its session has expired and is deleted too. */
  expire(entry: Buffer): boolean {
    const key = indexedKeyOf(entry);
    const session = this.find(key);
    this.indexChanges.push({ key: entry, isAdded: false });
    if (!session) return false;
    const isExpired = session.expiresAt <= this.now;
    if (isExpired) this.records.set(key, undefined);
    else this.addToIndex(key, session.expiresAt);
    return isExpired;
  }

  /** Resolves when all writes are on disk. */
  async commit(): Promise<void> {
    const { root, sessions, expiries } = this.environment;
    try {
      await root.batch(() => {
        for (const [key, record] of this.records)
          void (record ? sessions.put(Buffer.from(key), record) : sessions.remove(Buffer.from(key)));
        for (const { key, isAdded } of this.indexChanges)
          void (isAdded ? expiries.put(key, EMPTY) : expiries.remove(key));
      });
    } catch (error) {
      // The error itself says only that the commit failed; the cause is a promise that rejects.
      if (error instanceof Error && 'commitError' in error) await error.commitError;
      throw error;
    }
    this.space.restoreTail();
  }

  private find(key: string): StoredSession | undefined {
    const record = this.records.has(key)
      ? this.records.get(key)
      : this.environment.sessions.getBinary(Buffer.from(key));
    return record && decodeRecord(record);
  }

  private addToIndex(key: string, time: number): void {
    if (time !== Infinity) this.indexChanges.push({ key: indexKey(time, key), isAdded: true });
  }

  /** The entry is at `indexedAt`, or at `expiresAt` if the sweep has moved it. */
  private removeFromIndex(key: string, { indexedAt, expiresAt }: StoredSession): void {
    for (const time of new Set([indexedAt, expiresAt]))
      if (time !== Infinity) this.indexChanges.push({ key: indexKey(time, key), isAdded: false });
  }
}
