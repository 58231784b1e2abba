import { readFileSync } from 'node:fs';
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

const KIB_PER_MIB = 1024;

export function peakMib(pids: readonly number[]): number {
  return sumMib(pids, 'VmHWM');
}

export function residentMib(pids: readonly number[]): number {
  return sumMib(pids, 'VmRSS');
}

function sumMib(pids: readonly number[], field: string): number {
  const kib = (pid: number): number => {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    return Number(new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(status)?.[1]);
  };
  return pids.reduce((total, pid) => total + kib(pid), 0) / KIB_PER_MIB;
}

/**
 * The memory, in MiB, that repeated calls of a function leave to V8's next major garbage collection. Objects that are used
 * only for a short time are freed earlier.
 */
export function longLivedMib(times: number, call: (i: number) => void): number {
  setFlagsFromString('--expose-gc');
  // Objects that V8 allocates in the old space would count as well.
  setFlagsFromString('--no-allocation-site-pretenuring');
  (runInNewContext('gc') as () => void)();
  const before = oldSpaceMib();
  for (let i = 0; i < times; i++) call(i);
  return oldSpaceMib() - before;
}

function oldSpaceMib(): number {
  const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space');
  return (space?.space_used_size ?? NaN) / KIB_PER_MIB ** 2;
}
