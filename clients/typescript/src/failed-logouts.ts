import { KaskUnavailable } from './errors.js';

const MAX_KEYS = 10_000;
const MAX_AGE_MS = 300_000;
/** The number of deletes that are sent at once, and the pause after all of them have failed. */
const BATCH_SIZE = 16;
const PAUSE_MS = 1_000;

/**
 * Repeats the final deletes whose call has failed. Their key is never used again, so they are safe at any
 * time. The pauses do not keep the process alive.
 */
export class FailedLogouts {
  /** For each path, the time of `performance.now()` at which its repeats end. */
  readonly #endsAt = new Map<string, number>();
  readonly #send: (path: string) => Promise<unknown>;
  #timer?: NodeJS.Timeout;

  constructor(send: (path: string) => Promise<unknown>) {
    this.#send = send;
  }

  add(path: string): void {
    if (this.#endsAt.size < MAX_KEYS) this.#endsAt.set(path, performance.now() + MAX_AGE_MS);
    this.#timer ??= setTimeout(() => void this.#repeatAll(), PAUSE_MS).unref();
  }

  clear(): void {
    this.#endsAt.clear();
  }

  async #repeatAll(): Promise<void> {
    for (let isAnswered = true; isAnswered;) {
      for (const [path, endsAt] of this.#endsAt) if (endsAt <= performance.now()) this.#endsAt.delete(path);
      const batch = this.#endsAt.entries().take(BATCH_SIZE);
      isAnswered = (await Promise.all(batch.map((entry) => this.#repeat(...entry)))).includes(true);
    }
    this.#timer = this.#endsAt.size > 0 ? this.#timer?.refresh() : undefined;
  }

  /** Returns whether the delete is done or refused. Otherwise, it moves to the end, behind the other keys. */
  async #repeat(path: string, endsAt: number): Promise<boolean> {
    const outcome = await this.#send(path).catch((error: unknown) => error);
    const hasFailed = outcome instanceof KaskUnavailable;
    if (this.#endsAt.delete(path) && hasFailed) this.#endsAt.set(path, endsAt);
    return !hasFailed;
  }
}
