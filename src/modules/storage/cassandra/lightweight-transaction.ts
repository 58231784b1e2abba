import { errors, types } from 'cassandra-driver';
import type { Row } from '../session-store.js';
import { StorageError } from '../storage-error.js';
import { withTimeout } from '../storage-timeout.js';
import { isRetryable, toStorageError } from './cassandra-errors.js';
import type { Coordinator } from './coordinators/coordinator.js';
import type { BoundStatement, ConditionalName } from './statements.js';

export interface TransactionRequest {
  readonly statement: ConditionalName;
  readonly row: Row;
  readonly values: unknown[];
}

export interface TransactionResult {
  readonly isApplied: boolean;
  /** The stored value, if the transaction was not applied. */
  readonly value: Buffer | undefined;
}

const code = types.responseErrorCodes;
const SERIAL: number = types.consistencies.serial;
const UNAVAILABLE: number = code.unavailableException;
/**
 * A node answers with these errors before it starts a transaction. `overloaded` is not one of them: too many hints can also
 * stop a commit, after the replicas have decided.
 */
const NOT_STARTED = new Set<number>([
  code.badCredentials,
  code.unauthorized,
  code.invalid,
  code.unprepared,
  code.isBootstrapping,
]);
const MAX_ATTEMPTS = 3;
const MAY_BE_APPLIED = 'it may have been applied';

/**
 * Executes a lightweight transaction, or a read that sees their results. The second execution of a transaction can fail because
 * of the first one, so the next node of the plan follows only if it has not started. Rejects with a StorageError of kind
 * `timeout` if it is unknown whether a write was applied. The deadline is one of `performance.now()`.
 */
export async function executeTransaction(
  plan: readonly Pick<Coordinator, 'address' | 'execute'>[],
  request: BoundStatement,
  deadline: number,
): Promise<TransactionResult> {
  let failure: Error = new errors.NoHostAvailableError({});
  for (const [attempt, node] of plan.slice(0, MAX_ATTEMPTS).entries()) {
    if (attempt > 0) request.observer?.retried(node.address);
    try {
      const timeoutMs = Math.ceil(deadline - performance.now());
      const pending = node.execute({ request, deadline });
      const row = await withTimeout(pending, timeoutMs, 'Cassandra did not answer in time');
      request.observer?.answered(node.address);
      return resultOf(row);
    } catch (error) {
      failure = error as Error;
      if (mayBeApplied(failure) || !isRetryable(failure) || performance.now() >= deadline) break;
    }
  }
  throw request.statement.name === 'getSerial' ? toStorageError(failure) : toWriteError(failure);
}

/** There is no row if a read finds no session, and no column `value` if a condition on it holds. */
function resultOf(row: types.Row | undefined): TransactionResult {
  const value = (row?.get('value') as Buffer | null | undefined) ?? undefined;
  return { isApplied: row?.get('[applied]') === true, value };
}

function toWriteError(error: Error): Error {
  const converted = toStorageError(error);
  if (!(converted instanceof StorageError) || converted.kind === 'too_large' || !mayBeApplied(error))
    return converted;
  const { reason, cause } = converted;
  const text = reason.endsWith(MAY_BE_APPLIED) ? reason : `${reason}; ${MAY_BE_APPLIED}`;
  return new StorageError('timeout', text, { cause });
}

function mayBeApplied(error: Error): boolean {
  if (error instanceof errors.ResponseError) {
    // If too few replicas can decide, the transaction has not started, and another node may see more of them.
    const { consistencies } = error as { consistencies?: number };
    return error.code === UNAVAILABLE ? consistencies !== SERIAL : !NOT_STARTED.has(error.code);
  }
  const { AuthenticationError, BusyConnectionError, NoHostAvailableError } = errors;
  return ![AuthenticationError, BusyConnectionError, NoHostAvailableError].some(
    (type) => error instanceof type,
  );
}
