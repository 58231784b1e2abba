import { KaskRefused } from './errors.js';

/** The limit is forgotten after this time, so that a raised `max_ttl` needs no restart of the application. */
const REMEMBER_MS = 60_000;

/** Shortens TTLs to Kask's `max_ttl`, which it learns from a refused request. TTLs are in seconds; undefined is Kask's default. */
export class TtlLimit {
  #known?: { maxTtl: number; until: number };

  /** Returns the TTL, or the limit if it is known and lower. */
  cap(ttl?: number): number | undefined {
    if (ttl === undefined || !this.#known || Date.now() >= this.#known.until) return ttl;
    return Math.min(ttl, this.#known.maxTtl);
  }

  /** Sends a request, and repeats it with `max_ttl` if the TTL is too long. Resolves with the TTL that Kask accepted. */
  async send(
    wanted: number | undefined,
    request: (ttl?: number) => Promise<unknown>,
  ): Promise<number | undefined> {
    const ttl = this.cap(wanted);
    try {
      await request(ttl);
      return ttl;
    } catch (error) {
      const maxTtl = error instanceof KaskRefused ? error.maxTtlSeconds : undefined;
      const isTooLong = maxTtl !== undefined && ttl !== undefined && ttl > maxTtl;
      if (!isTooLong) throw error;
      if (maxTtl !== this.#known?.maxTtl)
        process.emitWarning(
          `The session lifetime of ${wanted} s exceeds Kask's max_ttl. Sessions expire after ${maxTtl} s without a request. ` +
            'Raise max_ttl, or shorten the lifetime.',
          { code: 'KASK_MAX_TTL' },
        );
      this.#known = { maxTtl, until: Date.now() + REMEMBER_MS };
      await request(maxTtl);
      return maxTtl;
    }
  }
}
