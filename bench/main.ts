import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { ExitCode } from '../src/commands/terminal.js';
import { CertificateAuthority } from '../test/harness/certificates.js';
import type { KaskProcess } from '../test/harness/kask.js';
import { peakMib } from '../test/harness/process-memory.js';
import { REPOSITORY } from '../test/harness/repository.js';
import { buildPrograms, type Figures, idleCpuMs, measure, preload, send, type Traffic } from './load.js';
import { goReferences, kaskOnCassandra, type Peer, startCassandra } from './peers.js';
import { HEAD, median, resultsOf, table, withVerdict, writePage } from './report.js';
import { MAX_P99, type Row, ROWS, SATURATED } from './rows.js';

const ROW_NAMES = [...ROWS.map(({ name }) => name), 'process'];
const USAGE = `npm run bench -- [ROW…] [options]
Compares the service with a Go service of the same interface, on one Cassandra node.
Rows: ${ROW_NAMES.join(', ')}; all by default
  --rounds N           rounds of each row (default: 9)
  --other NAME=FILE    also measures another build of Kask, by its dist/main.js; may be repeated with other names
  --write              writes the results to docs/change/performance.md
  --help`;

const SECONDS = 0.7;
/**
 * V8 optimizes code that runs often. The CPU time of a request falls for 20 seconds, and that of a new connection for the first
 * 8,000 connections. In production a process runs for days. The warm-up is shorter, to keep a run within six minutes.
 */
const WARM_UP = { attacks: 6, attacksWithNewConnections: 7, seconds: 2 };
/** The longest interval of the background tasks. */
const IDLE_SECONDS = 10;
const OPEN_CONNECTIONS = 4_000;
const ROUNDS_WITH_CONNECTIONS = 5;

interface RunningPeer {
  name: string;
  kask: KaskProcess;
}

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: 'string', default: '9' },
    other: { type: 'string', multiple: true, default: [] },
    write: { type: 'boolean' },
    help: { type: 'boolean' },
  },
});
const others = options.other.map((text) => {
  const [, name = '', file = ''] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  // A service runs in a temporary directory.
  return { name, main: path.resolve(file) };
});
const mistake = findMistake();
if (options.help) console.log(USAGE);
else if (mistake) {
  console.error(`${mistake}\n\n${USAGE}`);
  process.exitCode = ExitCode.usage;
} else await run();

function findMistake(): string | undefined {
  const unknown = positionals.find((name) => !ROW_NAMES.includes(name));
  if (unknown !== undefined) return `unknown row: ${unknown}`;
  if (!/^[1-9]\d*$/.test(options.rounds)) return '--rounds needs a positive integer';
  const names = new Set(['kask']);
  for (const { name, main } of others) {
    if (!name) return '--other needs NAME=FILE';
    // A name that starts with `go` marks a Go service.
    if (name.startsWith('go') || names.has(name)) return `--other cannot use the name ${name}`;
    if (!existsSync(main)) return `no such file: ${main}`;
    names.add(name);
  }
  // The page describes a run of all rows with the default options.
  if (options.write && process.argv.slice(2).length > 1) return '--write takes no other arguments';
  return undefined;
}

async function run(): Promise<void> {
  const isChosen = (name: string): boolean => positionals.length === 0 || positionals.includes(name);
  mkdirSync(path.join(REPOSITORY, '.cache/bench'), { recursive: true });
  const reference = await buildPrograms();
  const directory = mkdtempSync(path.join(tmpdir(), 'kask-bench-'));
  const authority = CertificateAuthority.create(directory, 'Benchmark');
  const keyPair = authority.issueServer('server', { addresses: ['127.0.0.1'] });
  const cluster = await startCassandra();
  try {
    const kask = kaskOnCassandra(cluster);
    const builds = [kask, ...others.map(({ name, main }) => kaskOnCassandra(cluster, name, main))];
    const peers = [...goReferences(reference, cluster), ...builds];
    await preloadWith(peers[0] as Peer);
    const lines: string[][] = [];
    const peaks: string[][] = [];
    for (const tls of [undefined, keyPair]) {
      const rows = ROWS.filter(({ name, traffic }) => isChosen(name) && traffic.isTls === (tls && true));
      if (rows.length === 0) continue;
      const running = await Promise.all(
        peers.map(async ({ name, start }) => ({ name, kask: await start(tls) })),
      );
      lines.push(...(await compare(running, rows)));
      for (const { name, kask } of running.slice(-builds.length))
        peaks.push([tls ? `${name}, with TLS` : name, withVerdict(peakMib([kask.pid]), 0, 100)]);
      await Promise.all(running.map(({ kask }) => kask.kill()));
    }
    const sections = [
      `Measured on ${new Date().toISOString().slice(0, 10)} with Node.js ${process.version}.`,
    ];
    if (lines.length > 0)
      sections.push(table(HEAD, lines), table(['Peak memory under these loads', 'MiB'], peaks));
    if (isChosen('process')) sections.push(await measureProcess(kask));
    const results = sections.join('\n\n');
    console.log(results);
    if (options.write) await writePage(results);
  } finally {
    await cluster.stop();
    rmSync(directory, { recursive: true });
  }
}

/** All peers share one table, and the sessions of a row depend only on their size. */
async function preloadWith({ start }: Peer): Promise<void> {
  const peer = await start();
  for (const bytes of new Set(ROWS.map(({ traffic }) => traffic.bytes))) await preload(peer, bytes);
  await peer.kill();
}

/**
 * Measures all peers in each round, in random order: disturbances of the machine then affect all of them. Only one gets requests at a time,
 * because peers change each other's CPU time through the caches of the processor.
 */
async function compare(running: RunningPeer[], rows: Row[]): Promise<string[][]> {
  for (const { name, kask } of running)
    await (name.startsWith('go') ? send(kask, SATURATED, 1) : warmUp(kask, SATURATED, WARM_UP.attacks));
  const lines: string[][] = [];
  for (const row of rows) {
    const attacks = row.traffic.closesConnections ? WARM_UP.attacksWithNewConnections : 1;
    for (const { kask } of running.filter(({ name }) => !name.startsWith('go')))
      await warmUp(kask, { ...row.traffic, rate: undefined }, attacks);
    const rounds = new Map<string, Figures[]>(running.map(({ name }) => [name, []]));
    for (let round = 0; round < Number(options.rounds); round++) {
      for (const { name, kask } of running.toSorted(() => Math.random() - 0.5))
        rounds.get(name)?.push(await measure(kask, row.traffic, row.seconds ?? SECONDS));
    }
    for (const name of rounds.keys()) {
      if (name.startsWith('go')) continue;
      const title = name === 'kask' ? row.title : `${row.title} (${name})`;
      lines.push(resultsOf({ ...row, title }, name, rounds));
      process.stderr.write(`${lines.at(-1)?.join('  ')}\n`);
    }
  }
  return lines;
}

async function warmUp(kask: KaskProcess, traffic: Traffic, attacks: number): Promise<void> {
  for (let i = 0; i < attacks; i++) await send(kask, traffic, WARM_UP.seconds);
}

/** Start time and idle CPU time of new processes, and the latency beside many open connections. */
async function measureProcess({ start }: Peer): Promise<string> {
  const processes: KaskProcess[] = [];
  const startMs: number[] = [];
  for (let round = 0; round < 3; round++) {
    const started = performance.now();
    const kask = await start();
    startMs.push(performance.now() - started);
    await warmUp(kask, SATURATED, 1);
    processes.push(kask);
  }
  const [one, other] = processes.slice(-2) as [KaskProcess, KaskProcess];
  // Both processes have both roles, so that a difference between them cancels out.
  const slowdown = Math.sqrt(
    (await slowdownByConnections(one, other)) * (await slowdownByConnections(other, one)),
  );
  const idleMs = await Promise.all(processes.map((kask) => idleCpuMs(kask, IDLE_SECONDS)));
  await Promise.all(processes.map((kask) => kask.kill()));
  return table(
    ['Process', ''],
    [
      ['start to first answer, ms', withVerdict(median(startMs), 0, 600)],
      ['CPU time when idle, ms/s', withVerdict(median(idleMs), 1, 2)],
      [
        `p99 with ${OPEN_CONNECTIONS} open connections, to that with ${SATURATED.connections}`,
        withVerdict(slowdown, 2, MAX_P99),
      ],
    ],
  );
}

/** Opens idle connections to `many`, and returns the median ratio of its p99 to that of `few`. */
async function slowdownByConnections(few: KaskProcess, many: KaskProcess): Promise<number> {
  const traffic = { ...SATURATED, rate: 300 };
  const { hostname, port } = new URL(many.origin);
  const sockets = Array.from({ length: OPEN_CONNECTIONS - traffic.connections }, () =>
    connect(Number(port), hostname),
  );
  await Promise.all(
    sockets.map(async (socket) => {
      socket.write(`GET ${many.path('absent')} HTTP/1.1\r\nHost: kask\r\n\r\n`);
      await once(socket, 'data');
    }),
  );
  const ratios: number[] = [];
  for (let round = 0; round < ROUNDS_WITH_CONNECTIONS; round++) {
    const { p99Ms: fewMs } = await measure(few, traffic, SECONDS);
    const { p99Ms: manyMs } = await measure(many, traffic, SECONDS);
    ratios.push(manyMs / fewMs);
  }
  for (const socket of sockets) socket.destroy();
  return median(ratios);
}
