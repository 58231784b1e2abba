// The thread that writes, because `node:sqlite` blocks until the disk has answered. Tests run this file
// without compiling it, so it imports only types from the project.
import { DatabaseSync, type StatementSync } from 'node:sqlite';
import { parentPort, workerData } from 'node:worker_threads';
import type { SqliteError } from './sqlite-errors.js';
import type { Statement } from './statements.js';

/** Statements that apply together, or not at all. Its result is the first row of its last statement. */
export interface Change {
  statements: readonly Statement[];
  /** If one of these returns a row, the change does nothing. */
  unless?: Statement[];
  /** How much the change may add to the file. Without it, the change may use the room for deletes. */
  bytes?: number;
}
/** The changes of a commit, or the mode of a checkpoint. */
export type Task = readonly Change[] | 'RESTART' | 'TRUNCATE';
export type Reply = { results: unknown[] } | { error: SqliteError };

// A checkpoint waits for a running read.
const connection = new DatabaseSync(workerData as string, { timeout: 1_000 });
connection.exec(`PRAGMA synchronous = FULL; PRAGMA temp_store = MEMORY; PRAGMA wal_autocheckpoint = 0;
  PRAGMA journal_size_limit = ${8 * 1024 * 1024}; PRAGMA fullfsync = ON`);
const prepared = new Map<string, StatementSync>();

function run([sql, ...parameters]: Statement): unknown {
  return prepared.getOrInsertComputed(sql, () => connection.prepare(sql)).get(...parameters);
}

function commit(changes: readonly Change[]): unknown[] {
  run(['BEGIN IMMEDIATE']);
  const results = changes.map(({ statements, unless }) =>
    unless?.some(run) ? undefined : statements.map(run).at(-1),
  );
  run(['COMMIT']);
  return results;
}

parentPort!.on('message', (task: Task) => {
  let reply: Reply;
  try {
    reply = { results: typeof task === 'string' ? [run([`PRAGMA wal_checkpoint(${task})`])] : commit(task) };
  } catch (error) {
    if (connection.isTransaction) run(['ROLLBACK']);
    const { message, errcode } = error as SqliteError;
    reply = { error: { message, errcode } };
  }
  parentPort!.postMessage(reply);
});
