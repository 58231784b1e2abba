import type { StorageError } from '../storage-error.js';
import type { WriteQueue } from './write-queue.js';
import type { Change } from './writer.worker.js';

const PAUSE_MS = 1_000;
/** The step is small, because the writes of requests wait for it, and it has to fit on a full disk. */
const ROWS_PER_STEP = 100;
const DELETE_EXPIRED = `DELETE FROM entries WHERE rowid IN
  (SELECT rowid FROM entries WHERE expires_at BETWEEN ? AND ? LIMIT ${ROWS_PER_STEP})`;

/** Deletes expired rows in the background, and returns the function that stops it. */
export function startSweeper(
  writes: WriteQueue,
  onDeleted: (rows: number) => void,
  onError: (reason: string) => void,
): () => void {
  const schedule = (pauseMs: number): NodeJS.Timeout => setTimeout(() => void step(), pauseMs).unref();
  let timer: NodeJS.Timeout | undefined = schedule(PAUSE_MS);
  let from = 0;
  async function step(): Promise<void> {
    const change: Change = { statements: [[DELETE_EXPIRED, from, Date.now()], ['SELECT changes() AS rows']] };
    const { rows } = await writes.write<{ rows: number }>(change).catch((error: StorageError) => {
      if (error.code === 'damaged') from = Date.now(); // Each step would otherwise meet the same page.
      onError(error.message);
      return { rows: 0 };
    });
    onDeleted(rows);
    timer &&= schedule(rows === ROWS_PER_STEP ? 0 : PAUSE_MS);
  }
  return () => (timer = void clearTimeout(timer));
}
