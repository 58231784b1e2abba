// Compares a baseline and this checkout with mutual TLS, on the embedded store and with the chart's limits:
// the CPU time of requests and connections, and the memory under hostile handshakes. Needs Go.
// Usage: npm run --silent build && npx tsx bench/handshakes.ts BASELINE [--only PATTERN]
import path from 'node:path';
import { program } from 'commander';
import { createCertificates } from '../test/harness/http/certificates.js';
import {
  type HostileHandshake,
  hostileHandshakes,
  sendAtOnce,
} from '../test/harness/http/hostile-handshakes.js';
import { REPOSITORY } from '../test/harness/repository.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { peakMib } from '../test/harness/system/process-memory.js';
import { buildPrograms, cpuSeconds, shuffled } from './load.js';
import { CONNECT_TIMEOUT_MS, offer, type OpenLoad, type OpenOutcome } from './open-load.js';
import { imageRuntime } from './peers.js';
import { median, table } from './report.js';

type Load = Pick<OpenLoad, 'rate' | 'closesConnections' | 'valueBytes'>;

const KEPT: Load = { rate: 300 };
const NEW: Load = { rate: 50, closesConnections: true };
const LOADS: Record<string, Load> = {
  'a request': KEPT,
  'a request with 500 kB': { rate: 30, valueBytes: 500_000 },
  'a new connection and a request': NEW,
};
const ROUNDS = 7;
const ROUND_SECONDS = 4;
const HOSTILE = { connections: 450, seconds: 8 };

const { serverCertificate, serverKey, clientCertificate, clientKey, ca } = createCertificates();

async function start(checkout: string): Promise<KaskProcess> {
  const { node, flags, options } = await imageRuntime(checkout);
  const main = path.resolve(checkout, 'dist/main.js');
  const settings = {
    storage: 'embedded',
    tls: { cert: serverCertificate, key: serverKey, client_ca: ca, client_auth: 'optional' },
    authorization: { clients: { client: { may: ['read', 'write'] } } },
    limits: { connections: 500 },
    max_value_bytes: 1_048_576,
  };
  return KaskProcess.start(settings, {
    program: (file) => [node, ...flags, main, '--config', file],
    env: { NODE_OPTIONS: `${options} --max-old-space-size=96` },
  });
}

/** Returns the outcomes of the requests that have failed. A session need not exist. */
async function send(kask: KaskProcess, load: Load, seconds: number): Promise<OpenOutcome[]> {
  const certificate = { certificate: clientCertificate, key: clientKey };
  const outcomes = await offer({ baseUrl: kask.url(''), clientCertificate: certificate, seconds, ...load });
  return outcomes.filter(({ isServed, status }) => !isServed && status !== 404);
}

/** Returns the CPU time of a request for each service, in microseconds. They take turns at random. */
async function compareCpu(services: KaskProcess[], load: Load): Promise<number[]> {
  const runs = services.map((kask) => ({ kask, micros: [] as number[] }));
  for (const kask of services) await send(kask, { ...load, rate: 4 * load.rate }, 10);
  for (let round = 0; round < ROUNDS; round++)
    for (const { kask, micros } of shuffled(runs)) {
      const before = cpuSeconds(kask.pid);
      const failed = await send(kask, load, ROUND_SECONDS);
      if (failed.length > 0) throw new Error(`${failed.length} requests have failed`);
      micros.push(((cpuSeconds(kask.pid) - before) * 1e6) / (load.rate * ROUND_SECONDS));
    }
  return runs.map(({ micros }) => median(micros));
}

/**
 * Sends waves of hostile handshakes beside honest clients. Returns the peak memory, and how many honest
 * requests were refused, and how many timed out.
 */
async function attack(checkout: string, handshake: HostileHandshake): Promise<string[]> {
  const kask = await start(checkout);
  await send(kask, { rate: 1_000 }, 3);
  const honest = Promise.all([KEPT, NEW].map((load) => send(kask, load, HOSTILE.seconds)));
  const target = { port: Number(new URL(kask.origin).port), count: HOSTILE.connections };
  for (const endsAt = performance.now() + HOSTILE.seconds * 1_000; performance.now() < endsAt;)
    for (const socket of await sendAtOnce(handshake, target)) socket.destroy();
  const failed = (await honest).flat();
  const late = failed.filter(({ latencyMs }) => latencyMs >= CONNECT_TIMEOUT_MS).length;
  const mib = peakMib([kask.pid]).toFixed(0);
  await kask.kill();
  return [mib, String(failed.length - late), String(late)];
}

program
  .argument('<baseline>', 'another build of Kask')
  .option('--only <pattern>', 'only the rows whose title matches', '')
  .parse();
const checkouts = [program.args[0]!, REPOSITORY];
const isChosen = ([title]: [string, unknown]): boolean =>
  new RegExp(program.opts<{ only: string }>().only).test(title);

await buildPrograms();
try {
  const cpuLines: string[][] = [];
  for (const [title, load] of Object.entries(LOADS).filter(isChosen)) {
    const [before = NaN, after = NaN] = await compareCpu(await Promise.all(checkouts.map(start)), load);
    cpuLines.push([title, before.toFixed(0), after.toFixed(0), (after / before).toFixed(2)]);
    await KaskProcess.killAll();
  }
  console.log(table(['CPU time of', 'Baseline, µs', 'This, µs', 'This / baseline'], cpuLines));

  const memoryLines: string[][] = [];
  for (const [title, handshake] of Object.entries(hostileHandshakes()).filter(isChosen)) {
    const line = [title];
    for (const checkout of checkouts) line.push(...(await attack(checkout, handshake)));
    console.error(line.join(' | '));
    memoryLines.push(line);
  }
  const columns = ['Baseline', 'This'].flatMap((name) => [`${name}: MiB`, 'refused', 'late']);
  console.log(table(['Strangers send', ...columns], memoryLines));
} finally {
  await KaskProcess.killAll();
}
