import type { RequestTrace } from '../tracing/request-trace.js';

/** Health probes read this key, or keys that begin with it. No session is expected there. */
export const PROBE_KEY = 'kask:probe';

/** Where a session is stored. */
export interface Row {
  /** The keyspace and the table, with a dot between them. */
  readonly table: string;
  readonly key: string;
}

export interface Session {
  readonly value: Buffer;
  /** Seconds until the session expires, rounded up; 0 means that it never expires. */
  readonly ttlSeconds: number;
}

type ValueTest = (value: Buffer) => boolean;

/**
 * The precondition of a write. `any` always holds; a function is called with the stored value, and does not hold without one.
 * `absentOr` also holds without one.
 */
export type Condition = 'any' | 'absent' | 'present' | ValueTest | { readonly absentOr: ValueTest };

export interface ReadOptions {
  /** Receives a span for each request to a Cassandra node. */
  readonly trace?: RequestTrace;
}

export interface DeleteOptions extends ReadOptions {
  /** Makes the write a compare-and-set: writes with a condition to the same row happen one after the other, in all datacenters. */
  readonly condition?: Condition;
  /**
   * More rows to delete, in this order: before the row of a `delete`, and after the value of a `set` is stored. Later writes
   * to these rows are not affected. Cannot be combined with a condition.
   */
  readonly alsoDelete?: readonly Row[];
}

export interface SetOptions extends DeleteOptions {
  /** 0 means that the session never expires. */
  readonly ttlSeconds: number;
}

export interface RenewOptions extends Omit<SetOptions, 'alsoDelete'> {
  /** Returns the row and value to write instead of the ones found, if they differ. Cannot be combined with a condition. */
  readonly rewrite?: (value: Buffer) => { row: Row; value: Buffer } | undefined;
}

export interface ReplaceOptions extends Pick<SetOptions, 'ttlSeconds' | 'trace'> {
  /** The row to write, if the session moves. */
  readonly target?: Row;
  /** Returns false for a stored value whose session counts as absent. */
  readonly isSession?: ValueTest;
}

/** The outcomes are also values of the label `result` in metrics. */
export interface WriteResult {
  /**
   * - `miss`: there is no session to renew or replace. `unmet`: the condition does not hold. Neither writes anything.
   * - `pending`: the session is deleted in the local datacenter. The delete is repeated until every other one has acknowledged it.
   */
  readonly outcome: 'ok' | 'miss' | 'unmet' | 'pending';
  /** The renewed session, with its new TTL. */
  readonly session?: Session;
}

export const OK: WriteResult = { outcome: 'ok' };
export const MISS: WriteResult = { outcome: 'miss' };
export const UNMET: WriteResult = { outcome: 'unmet' };
export const PENDING: WriteResult = { outcome: 'pending' };

/**
 * Stores sessions in rows. `test/contract` tests every implementation against these rules:
 * - A key is 1 to 1,024 bytes of UTF-8. A value is any sequence of bytes.
 * - A write resolves when it is durable. Every read that starts later sees it.
 * - Reads return `undefined` for a session that is absent or expired. Every failure rejects with a StorageError, so an outage
 *   never looks like a missing session. After a StorageError of kind `timeout`, a write may have been applied or not. A delete
 *   that has failed may still take effect later.
 * - Either all writes to a row have a condition or none has: Cassandra orders the two kinds by different clocks.
 */
export abstract class SessionStore {
  abstract get(row: Row, options?: ReadOptions): Promise<Session | undefined>;

  /** Stores a session, whether it exists or not. */
  abstract set(row: Row, value: Buffer, options: SetOptions): Promise<WriteResult>;

  /**
   * Stores a new value only if the row has one, without a compare-and-set. A concurrent delete wins, so this never undoes a
   * logout; a concurrent renewal loses (ADR 0023). The outcome is `ok`, `miss`, or `unmet` if `isSession` refuses the value.
   */
  abstract replace(row: Row, value: Buffer, options: ReplaceOptions): Promise<WriteResult>;

  /**
   * Gives a session a new TTL and returns it. A concurrent write or delete wins over a renewal, so a renewal never undoes
   * a logout.
   */
  abstract renew(row: Row, options: RenewOptions): Promise<WriteResult>;

  /** Deletes a session. The outcome is `ok` or `pending`, for an absent session too, or `unmet`. */
  abstract delete(row: Row, options?: DeleteOptions): Promise<WriteResult>;

  /** Stores a session from another store. Every other write or delete of the row wins over it, even an earlier one. */
  abstract import(row: Row, session: Session): Promise<void>;

  /** Checks that sessions can be stored and read, and rejects with the StorageError that a client would get. */
  abstract probe(): Promise<void>;
}

/** Identifies a row in a Map. */
export function rowId({ table, key }: Row): string {
  return `${table}/${key}`;
}

export function isMet(condition: Condition, value: Buffer | undefined): boolean {
  if (condition === 'any') return true;
  if (condition === 'absent') return value === undefined;
  if (typeof condition === 'object') return value === undefined || condition.absentOr(value);
  return value !== undefined && (condition === 'present' || condition(value));
}
