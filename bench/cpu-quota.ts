import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { KaskProcess } from '../test/harness/service/kask.js';

/** The kernel grants a quota anew for each such period. */
const PERIOD_MICROS = 100_000;

/**
 * Limits the CPU time of a process with a cgroup, as Kubernetes does. The group has the highest weight, so
 * that the load generator cannot take its quota. Needs root.
 */
export async function withQuota<T>(
  { pid }: KaskProcess,
  cores: number,
  action: () => Promise<T>,
): Promise<T> {
  const quotaMicros = cores * PERIOD_MICROS;
  const [root, files] = existsSync('/sys/fs/cgroup/cgroup.controllers')
    ? ['/sys/fs/cgroup', { 'cpu.max': quotaMicros, 'cpu.weight': 10_000 }]
    : ['/sys/fs/cgroup/cpu', { 'cpu.cfs_quota_us': quotaMicros, 'cpu.shares': 262_144 }];
  const group = path.join(root, `kask-bench-${pid}`);
  const [, previous = '/'] =
    /^(?:0:|\d+:cpu(?:,cpuacct)?):(.*)/m.exec(readFileSync(`/proc/${pid}/cgroup`, 'utf8')) ?? [];
  mkdirSync(group);
  try {
    for (const [name, value] of Object.entries({ ...files, 'cgroup.procs': pid }))
      writeFileSync(path.join(group, name), String(value));
    return await action();
  } finally {
    writeFileSync(path.join(root, previous, 'cgroup.procs'), String(pid));
    rmdirSync(group);
  }
}
