import { getLastVersion } from 'lmdb';
import { LOADED_FREE_PAGES } from './environment.js';
import type { StoreFile } from './store-file.js';
import type { Change } from './transaction.js';
import { countParts } from './value-parts.js';

/** How long a step may read. The limit is a time, because rows that are not in memory are slow to read. */
const STEP_MS = 2;
/**
 * Maximum number of rows that one step deletes. It is small, because writes of requests wait behind these
 * deletes.
 */
const MAX_DELETES = 250;
/**
 * The pause between two steps. With STEP_MS, scanning takes at most about 1 % of the time while few rows have
 * expired.
 */
const PAUSE_MS = 200;
/** The sweep does not pause after a step in which more than this share of the rows had expired. */
const MAX_EXPIRED_SHARE = 0.05;
/**
 * The number of rows that the sweep may read for each write. The budget then allows a whole scan by the time
 * that writes have added MAX_EXPIRED_SHARE to the number of rows.
 */
const ROWS_PER_WRITE = 1 / MAX_EXPIRED_SHARE;
/** The largest budget, in rows. It lasts for a few steps, so the reading ends soon after the writes do. */
const MAX_BUDGET_ROWS = 10_000;

/**
 * Deletes expired rows in the background, from its construction until `stop`.
 *
 * LMDB has no TTL, and an index by expiry would slow every write (ADR 0002). So the sweeper scans all rows in
 * key order, and then starts over. It works in short steps, between which requests are served, and skips the
 * pause while it finds many expired rows. Each delete checks the expiry again in its transaction, so a row
 * that was renewed since the scan is never deleted.
 *
 * Only writes need the space of expired rows, so writes set the pace: each one adds to a budget of rows to
 * read. The sweeper's own deletes count too, so it continues while it finds expired rows. Without a budget, a
 * step reads one row. An idle store therefore reads little, and still deletes every expired row in the end.
 */
export class ExpirySweeper {
  private timer = setTimeout(() => void this.step(), PAUSE_MS).unref();
  /** The key at which the next step begins; undefined for the first row. */
  private nextKey: Buffer | undefined;
  private budgetRows = 0;
  private isStopped = false;

  constructor(
    private readonly file: StoreFile,
    private readonly write: (change: Change<boolean>) => Promise<boolean>,
    private readonly events: { onDeleted: (rows: number) => void; onError: (error: unknown) => void },
  ) {}

  recordWrite(): void {
    this.budgetRows = Math.min(this.budgetRows + ROWS_PER_WRITE, MAX_BUDGET_ROWS);
  }

  /** Grants the largest budget, because the write may have failed for lack of space. */
  recordFailedWrite(): void {
    this.budgetRows = MAX_BUDGET_ROWS;
  }

  stop(): void {
    this.isStopped = true;
    clearTimeout(this.timer);
  }

  private async step(): Promise<void> {
    let pauseMs = PAUSE_MS;
    try {
      const { expired, rows } = this.scan();
      const deleted = await Promise.all(expired.map((key) => this.delete(key)));
      this.events.onDeleted(deleted.filter(Boolean).length);
      if (expired.length > rows * MAX_EXPIRED_SHARE) pauseMs = 0;
    } catch (error) {
      this.events.onError(error);
    }
    if (!this.isStopped) this.timer = setTimeout(() => void this.step(), pauseMs).unref();
  }

  private scan(): { expired: Buffer[]; rows: number } {
    this.file.assertUnchanged();
    const end = performance.now() + STEP_MS;
    const found = { expired: [] as Buffer[], rows: 0 };
    let parts = 0;
    for (const key of this.file.environment.sessions.getKeys({ start: this.nextKey })) {
      this.nextKey = key;
      // More parts would need several commits, and requests would wait for all of them.
      const isFull = found.expired.length === MAX_DELETES || parts >= LOADED_FREE_PAGES;
      const isOver = isFull || this.budgetRows === 0 || performance.now() > end;
      if (found.rows > 0 && isOver) return found;
      found.rows++;
      this.budgetRows = Math.max(this.budgetRows - 1, 0);
      if (!this.hasExpired(key)) continue;
      found.expired.push(key);
      parts += countParts(this.file.environment, key);
    }
    this.nextKey = undefined;
    return found;
  }

  private delete(key: Buffer): Promise<boolean> {
    return this.write((transaction) => {
      transaction.space.reserveForDeletes(1);
      // A request may have written the row since the scan.
      if (transaction.hasChanged(key) || !this.hasExpired(key)) return false;
      transaction.remove(key);
      return true;
    });
  }

  /**
   * Whether a row exists and has expired. Its expiry is its LMDB version, which `doesExist` leaves for
   * `getLastVersion`. `getEntry` would also copy the value.
   */
  private hasExpired(key: Buffer): boolean {
    return this.file.environment.sessions.doesExist(key) && getLastVersion() <= Date.now();
  }
}
