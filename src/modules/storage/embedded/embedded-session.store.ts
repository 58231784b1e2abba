import path from 'node:path';
import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import { Counter } from 'prom-client';
import { Settings } from '../../../config/settings.js';
import {
  CLOSED_SECONDS,
  type DeleteOptions,
  type DeleteOutcome,
  PROBE_KEY,
  type RenewOptions,
  type Row,
  type Session,
  SessionStore,
  type SetOptions,
} from '../session.store.js';
import { StorageError } from '../storage-error.js';
import { withTimeout, storageTimeoutMs } from '../storage-timeout.js';
import { freeBytesOf } from './disk-space.js';
import { type Environment, openEnvironment } from './environment.js';
import { ExpirySweeper } from './expiry-sweeper.js';
import { type Change, GroupCommit } from './group-commit.js';
import { CLOSED_TABLE, closedKey, decodeRecord, rowKey, rowRange } from './record.js';

/** EX_IOERR of sysexits.h. */
const EXIT_IO_ERROR = 74;
const MEBIBYTE = 1024 * 1024;
const EMPTY = Buffer.alloc(0);

/**
 * Stores sessions in an LMDB file, for a single process: a laptop, a test, a small wiki. Reads take microseconds, from mapped
 * memory. Writes resolve when they are on disk, and share commits.
 */
@Injectable()
export class EmbeddedSessionStore extends SessionStore implements OnApplicationShutdown {
  private readonly timeoutMs: number;
  private readonly environment: Environment;
  private readonly commits: GroupCommit;
  private readonly sweeper: ExpirySweeper;

  constructor(
    settings: Settings,
    @InjectMetric('kask_embedded_expired_total') expired: Counter,
    private readonly logger: PinoLogger,
  ) {
    super();
    this.timeoutMs = storageTimeoutMs(settings);
    this.environment = openEnvironment(path.resolve(settings.embedded.path));
    this.commits = new GroupCommit(this.environment);
    const { expiries } = this.environment;
    this.sweeper = new ExpirySweeper(expiries, (change) => this.write(change), expired, logger);
  }

  // eslint-disable-next-line @typescript-eslint/require-await -- an exception has to become a rejection
  async get(row: Row): Promise<Session | undefined> {
    const record = this.read(rowKey(row));
    if (!record) return undefined;
    const { value, expiresAt } = decodeRecord(record);
    const ttlMs = expiresAt - Date.now();
    if (ttlMs <= 0) return undefined;
    return { value, ttlSeconds: expiresAt === Infinity ? 0 : Math.ceil(ttlMs / 1000) };
  }

  set(row: Row, value: Buffer, { ttlSeconds, alsoDelete = [] }: SetOptions): Promise<void> {
    return this.write((batch) => {
      if (batch.get(closedKey(row))) return;
      batch.space.reserveForValue(value.length, alsoDelete.length);
      batch.set(rowKey(row), value, ttlSeconds);
      for (const each of alsoDelete) batch.delete(rowKey(each));
    });
  }

  renew(row: Row, { ttlSeconds, rewrite }: RenewOptions): Promise<Session | undefined> {
    const key = rowKey(row);
    return this.write((batch) => {
      const value = batch.get(key);
      if (!value) return undefined;
      const target = rewrite?.(value) ?? { row, value };
      const targetKey = rowKey(target.row);
      // A write to the other row in the meantime is newer than this session, and so is a final delete.
      if (targetKey === key || !(batch.get(targetKey) ?? batch.get(closedKey(target.row)))) {
        batch.space.reserveForValue(target.value.length);
        batch.set(targetKey, target.value, ttlSeconds);
      }
      return { value, ttlSeconds };
    });
  }

  delete(row: Row, { isFinal, alsoDelete = [] }: DeleteOptions = {}): Promise<DeleteOutcome> {
    const rows = [...alsoDelete, row];
    return this.write((batch) => {
      // The record of a closed key replaces that of its session. If there is no record to replace, the new one counts as a value,
      // so that it cannot use up the disk space that is kept for logouts.
      const hasRecord = (each: Row) => batch.get(rowKey(each)) ?? batch.get(closedKey(each));
      const writes = isFinal ? 2 * rows.length : rows.length;
      if (isFinal && !rows.some(hasRecord)) batch.space.reserveForValue(0, writes - 1);
      else batch.space.reserveForDeletes(writes);
      for (const each of rows) {
        batch.delete(rowKey(each));
        if (isFinal) batch.set(closedKey(each), EMPTY, CLOSED_SECONDS);
      }
      return 'ok';
    });
  }

  async probe(): Promise<void> {
    await this.get({ table: '', key: PROBE_KEY });
  }

  /** Expired sessions count until they are deleted. */
  countSessions(): number {
    const { sessions } = this.environment;
    const { entryCount } = sessions.getStats() as { entryCount: number };
    return entryCount - sessions.getKeysCount(rowRange(CLOSED_TABLE));
  }

  async onApplicationShutdown(): Promise<void> {
    await this.sweeper.stop();
    await this.commits.idle();
    await this.environment.root.close();
  }

  private read(key: string): Buffer | undefined {
    try {
      return this.environment.sessions.getBinary(Buffer.from(key));
    } catch (error) {
      throw this.storageErrorOf('read', error);
    }
  }

  private async write<T>(change: Change<T>): Promise<T> {
    try {
      const reason = 'the disk of the embedded store is too slow; the write may still happen';
      return await withTimeout(this.commits.write(change), this.timeoutMs, reason);
    } catch (error) {
      this.commits.withdraw(change); // Otherwise the values of timed out writes would fill the memory.
      throw this.storageErrorOf('write', error);
    }
  }

  private storageErrorOf(operation: 'read' | 'write', cause: unknown): StorageError {
    if (cause instanceof StorageError) return cause;
    const { message } = cause as Error;
    // LMDB reports a write that was cut short by a full disk as an input/output error.
    const isFull = message === 'Input/output error' && freeBytesOf(this.environment.directory) < MEBIBYTE;
    const reason = `the embedded store cannot ${operation}: ${isFull ? 'the disk is full' : message}`;
    if (message.includes('MDB_PANIC')) {
      // LMDB rejects all operations, or never completes them, until another process opens the file.
      this.logger.fatal({ msg: 'exiting: the embedded store needs a restart of the service', reason });
      process.exit(EXIT_IO_ERROR);
    }
    return new StorageError('unavailable', reason, { cause });
  }
}
