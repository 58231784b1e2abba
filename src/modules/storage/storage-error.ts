export type StorageErrorKind = 'unavailable' | 'timeout' | 'too_large';

/**
 * The storage has failed; the fault is not in this process. The reason is shown to clients and contains no session key. The cause may
 * contain one: only log it if the request was not for a session.
 */
export class StorageError extends Error {
  /** The storage may be reachable and intact, and only too slow or too busy. */
  readonly isSlowness: boolean;

  constructor(
    readonly kind: StorageErrorKind,
    readonly reason: string,
    options: ErrorOptions & { isSlowness?: boolean } = {},
  ) {
    super(reason, options);
    this.isSlowness = options.isSlowness ?? kind === 'timeout';
  }
}

/** The concurrency limit has rejected an operation before it reached the storage. */
export class OverloadError extends StorageError {
  constructor() {
    super('unavailable', 'too many storage operations are in progress');
  }
}
