import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';

/** Start or end of a system call. */
export interface SystemCall {
  event: 'start' | 'end';
  /** Output of strace, such as `fsync(19</data/sessions.db>) = 0`. */
  text: string;
}

/**
 * Returns a command that writes system calls to a file. `delays` makes calls last longer, in microseconds.
 */
export function tracing(calls: string[], file: string, delays: Record<string, number> = {}): string[] {
  const delayed = Object.entries(delays).flatMap(([call, us]) => ['-e', `inject=${call}:delay_exit=${us}`]);
  // With seccomp, other calls are not slowed down.
  const traced = ['--seccomp-bpf', '-e', `trace=${calls.join(',')}`];
  return ['strace', '-f', '-y', '-s', '32', '-o', file, ...traced, ...delayed];
}

/** Lets a system call fail in all threads of a process, until the returned function is called. */
export async function injectError(pid: number, call: string, code: string): Promise<() => Promise<unknown>> {
  const inject = ['-e', `trace=${call}`, '-e', `inject=${call}:error=${code}`];
  const strace = spawn('strace', ['-f', '-o', '/dev/null', ...inject, '-p', `${pid}`]);
  await once(strace.stderr, 'data'); // strace reports that it has attached.
  return () => (strace.kill(), once(strace, 'exit'));
}

/** Parses the output of strace. It prints a call in two parts if another thread makes a call in between. */
export function readSystemCalls(file: string): SystemCall[] {
  const begun = new Map<string, string>();
  const lines = readFileSync(file, 'utf8').split('\n');
  return lines.flatMap((line): SystemCall[] => {
    const [, thread = '', text = ''] = /^(\d+)\s+(.*)$/.exec(line) ?? [];
    const [, start] = /^(.*) <unfinished \.\.\.>$/.exec(text) ?? [];
    const [, end] = /^<\.\.\. \w+ resumed>(.*)$/.exec(text) ?? [];
    if (start !== undefined) begun.set(thread, start);
    if (start !== undefined) return [{ event: 'start', text: start }];
    if (end !== undefined) return [{ event: 'end', text: `${begun.get(thread)}${end}` }];
    return [
      { event: 'start', text },
      { event: 'end', text },
    ];
  });
}
