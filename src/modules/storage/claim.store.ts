import type { RequestContext } from './request-context.service.js';
import type { Row } from './session.store.js';

/** Injection token of the ClaimStore that the setting `storage` selects. */
export const BACKING_CLAIM_STORE = Symbol('BACKING_CLAIM_STORE');

/** A client's entry in the lock of a session (docs/change/locks.md). */
export interface Claim {
  /** The row of the session. */
  readonly row: Row;
  /** The claim's place in the lock. A later claim with the same slot replaces it. */
  readonly slot: string;
  /** Orders the claims of one slot, in microseconds since the epoch. No two have the same version. */
  readonly version: number;
  /** A hash of the client's token. */
  readonly owner: string;
  /** Whether the client only keeps its place in the queue. Otherwise it has the lock, or tries to take it. */
  readonly isWaiting: boolean;
  /** When the client began to wait, or took the lock, in microseconds since the epoch. */
  readonly since: number;
  /** Seconds until the claim expires, rounded up. */
  readonly ttlSeconds: number;
}

/**
 * Stores the claims of locks. `test/contract` tests every implementation against these rules:
 * - Each operation settles by the deadline of its context. It rejects with a StorageError or a
 *   TableMissingError, and a change may then have been applied or not.
 * - In one datacenter, every `list` that starts after a change has resolved sees that change.
 */
export abstract class ClaimStore {
  /** Returns the claims for a session that have not expired. */
  abstract list(row: Row, context: RequestContext): Promise<Claim[]>;

  abstract put(claim: Claim, context: RequestContext): Promise<void>;

  /** Removes a claim, even if its `put` is still on its way. A later claim in the same slot stays. */
  abstract remove(claim: Claim, context: RequestContext): Promise<void>;
}
