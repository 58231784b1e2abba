import { once } from 'node:events';
import { rmSync } from 'node:fs';
import path from 'node:path';
import { Worker } from 'node:worker_threads';
import { StorageError } from '../storage-error.js';
import type { Database } from './database.js';
import { WatchedFile } from './watched-file.js';
import type { Change, Reply, Task } from './writer.worker.js';

/** The size of the write-ahead log, in pages, at which it is copied into the file. Writes wait for that. */
const CHECKPOINT_PAGES = 500;
const WORKER = new URL(`writer.worker${path.extname(import.meta.url)}`, import.meta.url);

/** Runs one commit or checkpoint at a time in a thread. Confirms a commit only if a restart would find it. */
export class Writer {
  private readonly worker: Worker;
  private readonly file: WatchedFile;
  private readonly log: WatchedFile;
  private end: StorageError | undefined;

  /** @param onLost is called once if only a restart helps */
  constructor(
    private readonly database: Database,
    private readonly onLost?: (reason: string) => void,
  ) {
    this.file = new WatchedFile(database.file);
    this.log = new WatchedFile(`${database.file}-wal`);
    this.worker = new Worker(WORKER, { workerData: database.uri, execArgv: [] });
    this.worker.on('error', (error: Error) => this.lose(error.message)).unref();
  }

  /** Resolves with the result of each change when all are on disk. Rejects with a StorageError. */
  async commit(changes: readonly Change[]): Promise<unknown[]> {
    const results = await this.run(changes);
    await this.verifyFiles();
    return results;
  }

  /** Never rejects: after a failure, the write-ahead log keeps its commits. */
  async checkpoint({ isOnlyIfDue = false } = {}): Promise<void> {
    try {
      const { log } = this.database.first<{ log: number }>(['PRAGMA wal_checkpoint(NOOP)'])!;
      if (isOnlyIfDue && log < CHECKPOINT_PAGES) return;
      await this.verifyFiles();
      await this.file.during(() => this.run('RESTART'));
    } catch {
      // The next commit tries again, and fails itself if the log cannot grow.
    }
  }

  async close(): Promise<void> {
    this.end ??= new StorageError('unavailable', 'the embedded store is closed');
    await this.worker.terminate();
  }

  /** Rejects if another program has changed the files. Call this before a commit. */
  async verifyFiles(): Promise<void> {
    if (this.end) throw this.end;
    const changes = [this.file.findChange(), this.log.findChange()];
    const change = changes.find(Boolean);
    if (!change) return;
    if (changes[0]?.isOverwritten) {
      // A restart needs the log if the file was only touched, but must not mix it into other content.
      await Promise.try(() => this.database.checkIntegrity()).catch(() => undefined);
      if (this.database.isDamaged) rmSync(`${this.database.file}-wal`, { force: true });
    } else if (!changes[1]?.isOverwritten) {
      // The open file then has all commits, and a restart cannot apply them to another file.
      await this.run('TRUNCATE').catch(() => undefined);
    }
    throw this.lose(change.reason);
  }

  private async run(task: Task): Promise<unknown[]> {
    this.worker.postMessage(task);
    // Only a listener for messages keeps the process running.
    const [reply] = await this.log.during(() => once(this.worker, 'message') as Promise<[Reply]>);
    if ('error' in reply) throw this.database.explain('cannot write', reply.error);
    return reply.results;
  }

  private lose(reason: string): StorageError {
    if (!this.end) this.onLost?.(reason);
    return (this.end ??= new StorageError('unavailable', `the embedded store cannot be used: ${reason}`));
  }
}
