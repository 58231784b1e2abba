import { Injectable } from '@nestjs/common';
import { type Claim, ClaimStore } from '../claim.store.js';
import { type Row, rowId } from '../session.store.js';
import { StorageError } from '../storage-error.js';

/** The most sessions with claims. It bounds the memory if clients never release their locks. */
const MAX_LOCKS = 100_000;

interface Lock {
  /** By their slots. `expiresAt` is a time of `performance.now()`. */
  readonly claims: Map<string, { claim: Claim; expiresAt: number; timer: NodeJS.Timeout }>;
  /** Whether the session has been deleted since the lock was last taken. */
  isDeleted: boolean;
}

/** Keeps the claims of the embedded store in memory, because only one process uses that store. */
@Injectable()
export class MemoryClaimStore extends ClaimStore {
  /** By `rowId`. */
  private readonly locks = new Map<string, Lock>();

  list(row: Row): Promise<Claim[]> {
    const now = performance.now();
    const stored = [...(this.locks.get(rowId(row))?.claims.values() ?? [])];
    const claims = stored.map((each) => ({
      ...each.claim,
      ttlSeconds: Math.ceil((each.expiresAt - now) / 1_000),
    }));
    return Promise.resolve(claims.filter(({ ttlSeconds }) => ttlSeconds > 0));
  }

  put(claim: Claim): Promise<void> {
    const id = rowId(claim.row);
    if (this.locks.size >= MAX_LOCKS && !this.locks.has(id))
      return Promise.reject(new StorageError('unavailable', 'too many sessions are locked'));
    const lock = this.locks.getOrInsertComputed(id, () => ({ claims: new Map(), isDeleted: false }));
    if (!claim.isWaiting) lock.isDeleted = false;
    clearTimeout(lock.claims.get(claim.slot)?.timer);
    const ttlMs = claim.ttlSeconds * 1_000;
    const timer = setTimeout(() => void this.remove(claim), ttlMs).unref();
    lock.claims.set(claim.slot, { claim, expiresAt: performance.now() + ttlMs, timer });
    return Promise.resolve();
  }

  remove({ row, slot, version }: Claim): Promise<void> {
    const claims = this.locks.get(rowId(row))?.claims;
    const stored = claims?.get(slot);
    if (claims && stored?.claim.version === version) {
      clearTimeout(stored.timer);
      claims.delete(slot);
      if (claims.size === 0) this.locks.delete(rowId(row));
    }
    return Promise.resolve();
  }

  /** Remembers a delete for the client that has the lock of the session. */
  recordDelete(row: Row): void {
    const lock = this.locks.get(rowId(row));
    if (lock) lock.isDeleted = true;
  }

  isDeletedSinceLocked(row: Row): boolean {
    return this.locks.get(rowId(row))?.isDeleted ?? false;
  }
}
