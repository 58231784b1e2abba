import { constants, openSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { isatty } from 'node:tty';

/** Maximum size of the lines that wait for a slow reader. Further lines are dropped. */
const MAX_WAITING_BYTES = 256 * 1024;
/** Time between attempts to write to a full pipe or terminal. */
const RETRY_MS = 20;
/** How long the process waits at its end for a slow reader. */
const EXIT_TIMEOUT_MS = 500;

const EMPTY = Buffer.alloc(0);
const NEWLINE = Buffer.from('\n');

/**
 * Writes log lines to standard output without ever blocking the process. Lines that cannot be written,
 * because the disk is full or the reader is gone or slow, are dropped. The destination of pino would end the
 * process on such an error, or hang at its exit.
 */
export class StandardOutput {
  /** Number of lines that were lost, in whole or in part. */
  dropped = 0;
  private readonly fd: number;
  private waiting: Buffer = EMPTY;
  private retry: NodeJS.Timeout | undefined;
  private isLineIncomplete = false;

  constructor(fd = 1) {
    this.fd = nonBlocking(fd);
    process.once('exit', () => this.flushAtExit());
  }

  write(line: string): void {
    if (this.waiting.length > MAX_WAITING_BYTES) return void this.dropped++;
    this.waiting = Buffer.concat([this.waiting, Buffer.from(line)]);
    if (!this.retry) this.flush();
  }

  private flush(): void {
    this.retry = undefined;
    try {
      while (this.waiting.length > 0) {
        const bytes = writeSync(this.fd, this.waiting);
        this.isLineIncomplete = this.waiting[bytes - 1] !== NEWLINE[0];
        this.waiting = this.waiting.subarray(bytes);
      }
    } catch (error) {
      const isBusy = (error as NodeJS.ErrnoException).code === 'EAGAIN';
      if (isBusy) this.retry = setTimeout(() => this.flush(), RETRY_MS).unref();
      else this.drop();
    }
  }

  /**
   * Drops the waiting lines. If a line was written in part, keeps a newline, so that the next log line is not
   * appended to that fragment.
   */
  private drop(): void {
    const lines = this.waiting.toString('latin1').replace(/^\n/, '').split('\n').length - 1;
    this.dropped += lines;
    this.waiting = this.isLineIncomplete ? NEWLINE : EMPTY;
  }

  private flushAtExit(): void {
    clearTimeout(this.retry);
    const end = Date.now() + EXIT_TIMEOUT_MS;
    // Timers do not run while a process exits.
    const sleep = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS);
    for (this.flush(); this.retry && Date.now() < end; this.flush()) sleep();
  }
}

/**
 * Returns a non-blocking descriptor for the same output, if possible. An inherited pipe or terminal would
 * block the process while it is full.
 */
function nonBlocking(fd: number): number {
  try {
    // A terminal is opened again, because the shell shares the mode of the inherited descriptor.
    if (isatty(fd))
      return openSync(`/dev/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
    // Opening a pipe as a socket makes it non-blocking.
    // Internal of Node.js: that side effect of `Socket`, for which no function exists. Test:
    // log-output.e2e-spec.ts, "the reader does not read".
    new Socket({ fd, readable: false, writable: true });
  } catch {
    // The descriptor stays as it is. It belongs to a file, which does not block for long, or to the terminal
    // of another user.
  }
  return fd;
}
