import type { WriteQueue } from './write-queue.js';

const PAUSE_MS = 1_000;
/** The step is small, because the writes of requests wait for it, and it has to fit on a full disk. */
const ROWS_PER_STEP = 100;
const DELETE_EXPIRED = `DELETE FROM entries WHERE rowid IN
  (SELECT rowid FROM entries WHERE expires_at <= ? LIMIT ${ROWS_PER_STEP})`;

/** Deletes expired rows in the background, and returns the function that stops it. */
export function startSweeper(
  writes: WriteQueue,
  onDeleted: (rows: number) => void,
  onError: (reason: string) => void,
): () => void {
  const schedule = (pauseMs: number): NodeJS.Timeout => setTimeout(() => void step(), pauseMs).unref();
  let timer: NodeJS.Timeout | undefined = schedule(PAUSE_MS);
  async function step(): Promise<void> {
    const { rows } = await writes
      .write<{ rows: number }>({ statements: [[DELETE_EXPIRED, Date.now()], ['SELECT changes() AS rows']] })
      .catch(({ message }: Error) => (onError(message), { rows: 0 }));
    onDeleted(rows);
    timer &&= schedule(rows === ROWS_PER_STEP ? 0 : PAUSE_MS);
  }
  return () => (timer = void clearTimeout(timer));
}
