// Compares the CPU time of reads from the embedded store with 10,000 to 1,000,000 sessions.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import type { EmbeddedSessionStore } from '../src/modules/storage/embedded/embedded-session-store.js';
import { openEmbeddedStore } from '../test/harness/storage-module.js';
import { rowOf } from '../test/harness/stored-sessions.js';
import { median } from './report.js';

const SIZES = [10_000, 100_000, 1_000_000];
const ROUNDS = 9;
const READS = 200_000;
const WRITTEN_AT_ONCE = 1_000;
const VALUE = Buffer.alloc(1_024, 'session ');

const directory = mkdtempSync(path.join(tmpdir(), 'kask-growth-'));
try {
  const stores = [];
  for (const size of SIZES) stores.push({ size, store: await createStore(size), micros: [] as number[] });
  // Each round measures all sizes, so that warm-up and disturbances of the machine affect all of them.
  for (let round = 0; round < ROUNDS; round++)
    for (const { size, store, micros } of stores) micros.push(await readMicros(store, size));
  const smallest = stores[0]?.micros ?? [];
  for (const { size, store, micros } of stores) {
    const ratio = median(micros.map((each, round) => each / (smallest[round] as number)));
    console.log(`${size} sessions: ${median(micros).toFixed(1)} µs a read, ratio ${ratio.toFixed(2)}`);
    await store.onApplicationShutdown();
  }
} finally {
  rmSync(directory, { recursive: true });
}

async function createStore(size: number): Promise<EmbeddedSessionStore> {
  const store = await openEmbeddedStore(path.join(directory, String(size)));
  for (let written = 0; written < size; written += WRITTEN_AT_ONCE)
    await Promise.all(
      Array.from({ length: WRITTEN_AT_ONCE }, (_, i) =>
        store.set(rowOf(`wiki:MWSession:${written + i}`), VALUE, { ttlSeconds: 86_400 }),
      ),
    );
  return store;
}

/** Returns the CPU time of reading a random session, including that of the kernel. */
async function readMicros(store: EmbeddedSessionStore, size: number): Promise<number> {
  const before = process.cpuUsage();
  for (let i = 0; i < READS; i++)
    await store.get(rowOf(`wiki:MWSession:${Math.floor(Math.random() * size)}`));
  const { user, system } = process.cpuUsage(before);
  return (user + system) / READS;
}
