import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Writable } from 'node:stream';

/**
 * Reads lines of process ids and remembers the last line. When the input ends, it kills these processes, runs
 * the last command and removes the directory. It tries again while a dying process still writes to the
 * directory.
 */
const SCRIPT = `
pids=
while read -r line; do pids=$line; done
if [ -n "$pids" ]; then kill -9 $pids 2>/dev/null; fi
eval "$2"
for attempt in 1 2 3 4 5 6 7 8 9 10; do
  rm -rf "$1" && exit
  sleep 0.2
done
`;

/**
 * Ends processes and removes their directory when the tests end, even if the tests are killed with SIGKILL:
 * the kernel then closes the pipe to the reaper. A parent-death signal would also fire when the thread that
 * started the process ends.
 */
export class ProcessReaper {
  private readonly child: ChildProcess;
  private readonly pipe: Writable;
  private readonly exited: Promise<unknown>;

  constructor(directory: string, lastCommand = '') {
    // In its own session, Ctrl-C in a terminal does not reach the reaper.
    this.child = spawn('sh', ['-c', SCRIPT, 'test-reaper', directory, lastCommand], {
      cwd: '/',
      detached: true,
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    this.pipe = this.child.stdin as Writable;
    this.pipe.on('error', () => undefined);
    this.exited = once(this.child, 'exit');
    // The reaper does not keep the tests running.
    this.child.unref();
    (this.pipe as Writable & { unref(): void }).unref();
  }

  /** Sets the processes to kill. Ended processes have to be removed because the system reuses their ids. */
  watch(pids: number[]): void {
    if (this.pipe.writable) this.pipe.write(`${pids.join(' ')}\n`);
  }

  /** Kills the processes and removes the directory. */
  async finish(): Promise<void> {
    this.child.ref();
    this.pipe.end();
    await this.exited;
  }
}
