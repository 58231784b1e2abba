import { KaskRefused } from './errors.js';

/** The limit is forgotten after this time, so that a raised `max_ttl` needs no restart of the application. */
const REMEMBER_MS = 60_000;

/**
 * Shortens TTLs to Kask's `max_ttl`, which it learns from a refused request. TTLs are in seconds; undefined
 * is Kask's default.
 */
export class TtlLimit {
  #known?: { maxTtl: number; until: number };
  #warnedOf?: number;

  /**
   * Sends a request, and repeats it with `max_ttl` if the TTL is too long. A margin that does not fit causes
   * no warning.
   */
  async send(
    wanted: number | undefined,
    request: (ttl?: number) => Promise<unknown>,
    margin = 0,
  ): Promise<void> {
    if (wanted === undefined) {
      await request();
      return;
    }
    const limit = this.#known && Date.now() < this.#known.until ? this.#known.maxTtl : Infinity;
    const ttl = Math.min(wanted + margin, limit);
    try {
      await request(ttl);
    } catch (error) {
      const maxTtl = error instanceof KaskRefused ? error.maxTtlSeconds : undefined;
      if (maxTtl === undefined || ttl <= maxTtl) throw error;
      if (wanted > maxTtl) this.#warnOnce(wanted, maxTtl);
      this.#known = { maxTtl, until: Date.now() + REMEMBER_MS };
      await request(maxTtl);
    }
  }

  #warnOnce(wanted: number, maxTtl: number): void {
    if (maxTtl === this.#warnedOf) return;
    this.#warnedOf = maxTtl;
    process.emitWarning(
      `The session lifetime of ${wanted} s exceeds Kask's max_ttl. Sessions expire after ${maxTtl} s without a request. ` +
        'Raise max_ttl, or shorten the lifetime.',
      { code: 'KASK_MAX_TTL' },
    );
  }
}
