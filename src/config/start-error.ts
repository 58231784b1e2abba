/**
 * The service cannot start for a reason that the operator can correct. Kask prints the message without a
 * stack trace.
 */
export class StartError extends Error {}
