export type StorageErrorKind = 'unavailable' | 'timeout' | 'too_large';
/** Identifies the failures that a caller treats differently from others of their kind. */
export type StorageErrorCode =
  'connection_lost' | 'invalid_statement' | 'missing_grant' | 'forbidden_consistency';

/**
 * The storage has failed; the fault is not in this process. The reason is shown to clients and contains no session key. The cause may
 * contain one: only log it if the request was not for a session.
 */
export class StorageError extends Error {
  /** The storage may be reachable and intact, and only too slow or too busy. */
  readonly isTimeoutOrOverload: boolean;
  declare readonly code?: StorageErrorCode;

  constructor(
    readonly kind: StorageErrorKind,
    readonly reason: string,
    options: ErrorOptions & { isTimeoutOrOverload?: boolean; code?: StorageErrorCode } = {},
  ) {
    super(reason, options);
    if (options.code) this.code = options.code;
    this.isTimeoutOrOverload = options.isTimeoutOrOverload ?? kind === 'timeout';
  }
}
