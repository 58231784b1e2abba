// Times commits of the embedded store after nine tenths of its sessions have expired, beside a fresh store
// with the remaining tenth. The ratios should be at most 2.
// Usage: npx tsx bench/expired-store.ts [SESSIONS] [BYTES_OF_EACH]

import { EmbeddedFile } from '../test/harness/storage/embedded-file.js';

const [count = 76_000, bytes = 1_000] = process.argv.slice(2).map(Number);
const COMMITS = 300;
/** The size of the value in each commit. Each commit adds a session. */
const CASES: Record<string, (commit: number) => number> = {
  'one of 200 kB': (commit) => (commit === 0 ? 200_000 : bytes),
  'one of 8 MB': (commit) => (commit === 0 ? 8_000_000 : bytes),
  'every tenth of 30 kB': (commit) => (commit % 10 === 0 ? 30_000 : bytes),
  'all of 200 kB': () => 200_000,
};

const rounded = (value: number): number => Number(value.toFixed(2));

/** Returns the mean time of a commit in each store. The stores take turns, so that noise affects all. */
async function measure(files: EmbeddedFile[], name: string): Promise<{ ms: number; cpuMs: number }[]> {
  const runs = files.map((file) => ({ file, ms: 0, cpuMs: 0 }));
  for (let commit = 0; commit < COMMITS; commit++) {
    for (const run of commit % 2 ? runs : runs.toReversed()) {
      const [start, cpuStart] = [performance.now(), process.cpuUsage()];
      await run.file.put(`${name} ${commit}`, CASES[name]!(commit));
      const { user, system } = process.cpuUsage(cpuStart);
      run.ms += (performance.now() - start) / COMMITS;
      run.cpuMs += (user + system) / 1_000 / COMMITS;
    }
  }
  return runs;
}

const [fresh, expired] = [new EmbeddedFile(), new EmbeddedFile()];
try {
  await fresh.fill({ count: Math.ceil(count / 10), bytes: () => bytes });
  await expired.fill({ count, bytes: () => bytes, hasExpired: (i) => i % 10 > 0 });
  await expired.sweep();
  const table = [];
  for (const name of Object.keys(CASES)) {
    const bytesBefore = expired.bytes;
    const [before, after] = await measure([fresh, expired], name);
    table.push({
      values: name,
      'fresh, ms': rounded(before!.ms),
      'expired, ms': rounded(after!.ms),
      ratio: rounded(after!.ms / before!.ms),
      'ratio of CPU time': rounded(after!.cpuMs / before!.cpuMs),
      'growth of the file, MB': rounded((expired.bytes - bytesBefore) / 1e6),
    });
  }
  console.table(table);
} finally {
  await Promise.all([fresh.close(), expired.close()]);
}
