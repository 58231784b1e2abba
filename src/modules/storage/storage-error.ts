/**
 * `unavailable`: the storage cannot serve the request now. `timeout`: it has not answered by the deadline,
 * and a write may still apply. `too_large`: it refuses a value of this size.
 */
export type StorageErrorKind = 'unavailable' | 'timeout' | 'too_large';
/** Identifies the failures that a caller treats differently from others of their kind. */
export type StorageErrorCode =
  'connection_lost' | 'read_failure' | 'rejected' | 'in_use' | 'damaged' | 'not_migrated';

interface StorageErrorOptions extends ErrorOptions {
  isTimeoutOrOverload?: boolean;
  code?: StorageErrorCode;
  /** A part of the storage's own message, for the log. It must not contain a session key or value. */
  detail?: string;
}

/**
 * The storage has failed; the fault is not in this process. Clients get the reason. Logs get the message,
 * which adds the detail. Neither contains a session key. The cause may contain one: only log it if the
 * request was not for a session.
 */
export class StorageError extends Error {
  /** The storage may be reachable and intact, and only too slow or too busy. */
  readonly isTimeoutOrOverload: boolean;
  declare readonly code?: StorageErrorCode;
  declare readonly detail?: string;

  constructor(
    readonly kind: StorageErrorKind,
    readonly reason: string,
    options: StorageErrorOptions = {},
  ) {
    super(options.detail ? `${reason}: ${options.detail}` : reason, options);
    if (options.code) this.code = options.code;
    if (options.detail) this.detail = options.detail;
    this.isTimeoutOrOverload = options.isTimeoutOrOverload ?? kind === 'timeout';
  }
}

/**
 * Returns the reason and the whole message of the cause. Only for Kask's own checks, such as the storage
 * probe, whose keys belong to no session.
 */
export function describeCheckError(error: unknown): string {
  if (!(error instanceof StorageError)) return 'internal error';
  return error.cause instanceof Error ? `${error.reason}: ${error.cause.message}` : error.message;
}
