// Times the requests for an owner's sessions among few and many other sessions, and compares writes and
// renewals with and without an owner. Needs Java for Cassandra.
// Usage: npm run --silent build && npx tsx bench/owners.ts [SESSIONS] [embedded|cassandra]

import { Agent, request } from 'node:http';
import { Readable } from 'node:stream';
import { KaskProcess } from '../test/harness/service/kask.js';
import { temporaryDirectory } from '../test/harness/system/temporary-directory.js';
import { DATACENTER, KEYSPACE, startCassandra } from './peers.js';
import { median } from './report.js';

const VALUE = 'x'.repeat(1_000);
const agent = new Agent({ keepAlive: true });
const [sessions = '10000', only] = process.argv.slice(2);
let kask: KaskProcess;

/** Resolves with the duration in milliseconds. `target` is a key, or `*` with an action. */
function time(method: string, target: string, owner?: string): Promise<number> {
  const headers = owner ? { 'Kask-Owner': owner, 'Kask-Final': 'true' } : {};
  const sentAt = performance.now();
  return new Promise((resolve, reject) => {
    const sent = request(kask.url('') + target, { agent, method, headers }, (response) => {
      if (response.statusCode! > 204) reject(new Error(`${method} got ${response.statusCode}`));
      response.resume().on('end', () => resolve(performance.now() - sentAt));
    });
    sent.on('error', reject).end(method === 'PUT' ? VALUE : undefined);
  });
}

let stored = 0;

/** Stores new sessions. Without `owner`, each has another one. */
function logIn(count: number, owner?: string): Promise<void> {
  const keys = Array.from({ length: count }, () => `session${stored++}`);
  const put = async (key: string) => void (await time('PUT', key, owner ?? key));
  return Readable.from(keys).forEach(put, { concurrency: 16 });
}

/** Resolves with the median of each duration that the rounds return, in milliseconds. */
async function medians(rounds: number, run: () => Promise<number[]>): Promise<number[]> {
  const results: number[][] = [];
  while (results.length < rounds) results.push(await run());
  return results[0]!.map((_, i) => Number(median(results.map((result) => result[i]!)).toFixed(2)));
}

async function timeOwner(count: number, others: number, rounds: number): Promise<void> {
  const [list, end] = await medians(rounds, async () => {
    const owner = `owner${stored}`;
    await logIn(count, owner);
    return [await time('POST', '*/list', owner), await time('POST', '*/end', owner)];
  });
  console.log(`  ${count} sessions among ${others}: list ${list} ms, end ${end} ms`);
}

async function measure(name: string, settings: Record<string, unknown>): Promise<void> {
  console.log(name);
  kask = await KaskProcess.start(settings);
  const [few, many] = [Number(sessions), 10 * Number(sessions)];
  await logIn(few);
  await timeOwner(10, few, 200);
  await logIn(many - few);
  await timeOwner(10, many, 200);
  await timeOwner(10_000, many, 1);
  for (const method of ['PUT', 'PATCH']) {
    const both = async () => [await time(method, 'session0'), await time(method, 'session1', 'session1')];
    const [plain, owned] = (await medians(1_000, both)) as [number, number];
    console.log(`  ${method}: ${plain} ms, with an owner ${owned} ms, ratio ${(owned / plain).toFixed(2)}`);
  }
  await kask.stop();
}

try {
  if (only !== 'cassandra')
    await measure('embedded', { storage: 'embedded', embedded: { path: temporaryDirectory() } });
  if (only !== 'embedded') {
    const cluster = await startCassandra({ [DATACENTER]: 1 });
    const cassandra = { hosts: cluster.contactPoints, keyspace: KEYSPACE, local_dc: DATACENTER };
    await measure('cassandra', { cassandra }).finally(() => cluster.stop());
  }
} finally {
  await KaskProcess.killAll();
}
