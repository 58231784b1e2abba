import { readFileSync } from 'node:fs';

const KIB_PER_MIB = 1024;

export function peakMib(pids: readonly number[]): number {
  return sumMib(pids, 'VmHWM');
}

export function residentMib(pids: readonly number[]): number {
  return sumMib(pids, 'VmRSS');
}

export function mappedFilesMib(pids: readonly number[]): number {
  return sumMib(pids, 'RssFile');
}

function sumMib(pids: readonly number[], field: string): number {
  const kib = (pid: number): number => {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    return Number(new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(status)?.[1]);
  };
  return pids.reduce((total, pid) => total + kib(pid), 0) / KIB_PER_MIB;
}
