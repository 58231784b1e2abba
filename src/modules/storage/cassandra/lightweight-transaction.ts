import { type Client, errors, policies, types } from 'cassandra-driver';
import { countTemporaryBytes } from '../../../http/temporary-buffers.js';
import type { Row } from '../session-store.js';
import { StorageError } from '../storage-error.js';
import { withTimeout } from '../storage-timeout.js';
import { toStorageError } from './cassandra-errors.js';
import { isRetryable } from './cql/errors.js';
import type { Statement } from './cql/statement.js';
import type { StatementTrace } from './statement-trace.js';
import type { ConditionalName } from './statements.js';

export interface TransactionRequest {
  readonly statement: ConditionalName;
  readonly row: Row;
  readonly values: readonly unknown[];
  readonly observer?: StatementTrace;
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

/** If too few replicas can decide, the transaction has not started, and another node may see more of them. */
class RetryPolicy extends policies.retry.RetryPolicy {
  override onUnavailable(
    ...args: Parameters<policies.retry.RetryPolicy['onUnavailable']>
  ): policies.retry.DecisionInfo {
    const [, consistency] = args;
    return consistency === types.consistencies.serial ? super.onUnavailable(...args) : this.rethrowResult();
  }

  override onReadTimeout(): policies.retry.DecisionInfo {
    return this.rethrowResult();
  }
}

const OPTIONS = {
  serialConsistency: types.consistencies.serial,
  // The second execution of a transaction can fail because of the first one.
  isIdempotent: false,
  retry: new RetryPolicy(),
};

/**
 * Executes a lightweight transaction, or a read that sees their results. Uses the driver, because they are rare. Rejects with a
 * StorageError of kind `timeout` if it is unknown whether a write was applied. The deadline is one of `performance.now()`.
 */
export async function executeTransaction(
  driver: Client,
  { cql, consistency }: Statement,
  { statement, values, observer, deadline }: TransactionRequest & { deadline: number },
): Promise<TransactionResult> {
  for (let attempt = 1; ; attempt++) {
    const timeoutMs = Math.ceil(deadline - performance.now());
    try {
      const pending = driver.execute(cql, [...values], { ...OPTIONS, consistency, readTimeout: timeoutMs });
      const result = await withTimeout(pending, timeoutMs, 'Cassandra did not answer in time');
      observer?.answered(result.info.queriedHost, Object.keys(result.info.triedHosts).length);
      return resultOf(result.first());
    } catch (error) {
      const isNotStarted = error instanceof errors.ResponseError && NOT_STARTED.has(error.code);
      // The driver chooses another coordinator for the next attempt.
      if (attempt < MAX_ATTEMPTS && isNotStarted && isRetryable(error)) continue;
      throw statement === 'getSerial' ? toStorageError(error as Error) : toWriteError(error as Error);
    }
  }
}

/** There is no row if a read finds no session, and no column `value` if a condition on it holds. */
function resultOf(row: types.Row | null): TransactionResult {
  const value = (row?.get('value') as Buffer | null | undefined) ?? undefined;
  countTemporaryBytes(value?.length ?? 0);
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
    const { consistencies } = error as { consistencies?: number };
    return error.code === UNAVAILABLE ? consistencies !== SERIAL : !NOT_STARTED.has(error.code);
  }
  const { AuthenticationError, BusyConnectionError, NoHostAvailableError } = errors;
  return ![AuthenticationError, BusyConnectionError, NoHostAvailableError].some(
    (type) => error instanceof type,
  );
}
