/** Another client has the lock. */
export class LockedError extends Error {
  /** @param hasWaited false if too many requests were waiting already */
  constructor(readonly hasWaited: boolean) {
    super('the session is locked');
  }
}

/** The lease of a lock has ended or is about to end, so a write with its token is refused. */
export class LockLostError extends Error {}
