import type { Database } from './database.js';
import type { WriteQueue } from './write-queue.js';

const PAUSE_MS = 1_000;
/** The most rows that one step deletes. It is small, because the writes of requests wait for the step. */
const ROWS_PER_STEP = 100;

/** Deletes expired rows in the background, and returns the function that stops it. */
export function startSweeper(
  database: Database,
  writes: WriteQueue,
  events: { onDeleted: () => void; onError: (error: Error) => void },
): () => void {
  let timer: NodeJS.Timeout | undefined = setTimeout(() => void step(), PAUSE_MS).unref();

  async function step(): Promise<void> {
    let isBehind = false;
    try {
      const now = Date.now();
      const find = `SELECT rowid FROM entries WHERE expires_at <= ? LIMIT ${ROWS_PER_STEP}`;
      const expired = [...database.rows<{ rowid: number }>([find, now])];
      // A request may write the row first. Each row is a change of its own, so that a damaged one fails alone.
      const remove = 'DELETE FROM entries WHERE rowid = ? AND expires_at <= ? RETURNING 1';
      const deletes = expired.map(async ({ rowid }) => {
        if (await writes.write({ statements: [[remove, rowid, now]] })) events.onDeleted();
      });
      await Promise.all(deletes);
      isBehind = expired.length === ROWS_PER_STEP;
    } catch (error) {
      events.onError(error as Error);
    }
    timer &&= setTimeout(() => void step(), isBehind ? 0 : PAUSE_MS).unref();
  }

  return () => (timer = void clearTimeout(timer));
}
