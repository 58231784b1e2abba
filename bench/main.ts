import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { ExitCode } from '../src/commands/terminal.js';
import { CertificateAuthority } from '../test/harness/certificates.js';
import { KaskProcess } from '../test/harness/kask.js';
import { peakMib } from '../test/harness/process-memory.js';
import { REPOSITORY } from '../test/harness/repository.js';
import {
  buildPrograms,
  type Figures,
  idleCpuMs,
  measure,
  preload,
  send,
  shuffled,
  type Traffic,
} from './load.js';
import { goReferences, kaskOnCassandra, type Peer, startCassandra } from './peers.js';
import { HEAD, median, resultsOf, table, withVerdict, writePage } from './report.js';
import { MAX_P99, type Row, ROWS, SATURATED } from './rows.js';

const ROW_NAMES = [...ROWS.map(({ name }) => name), 'process'];
const USAGE = `npm run bench -- [ROW…] [options]
Compares the service with a Go service of the same interface, on one Cassandra node.
Needs an idle machine with Linux, Java 17, Maven, Go 1.25 or later, and the official build of the Dockerfile's Node.js version.
Rows: ${ROW_NAMES.join(', ')}; all by default
  --rounds N           rounds of each row (default: 9)
  --other NAME=FILE    also measures another build of Kask, by its dist/main.js; may be repeated with other names
  --write              writes the results to docs/change/performance.md; takes no other arguments.
                       Then npm run docs draws the picture.
  --help
Compare builds only within one run. The CPU time of two processes of one build differs by up to a fifth.
Pass each build several times, with different names.`;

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

interface Options {
  rowNames: string[];
  rounds: number;
  others: { name: string; main: string }[];
  write?: boolean;
  help?: boolean;
}

/** A line of a table, by column title. */
type Cells = Record<string, string>;

interface RunningPeer {
  name: string;
  kask: KaskProcess;
}

let options: Options;
try {
  options = parseOptions(process.argv.slice(2));
} catch (error) {
  console.error(`${(error as Error).message}\n\n${USAGE}`);
  process.exit(ExitCode.usage);
}
if (options.help) console.log(USAGE);
else await run();

/** Throws an error that names the first mistake in the arguments. */
function parseOptions(args: string[]): Options {
  const { values, positionals: rowNames } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      rounds: { type: 'string', default: '9' },
      other: { type: 'string', multiple: true, default: [] },
      write: { type: 'boolean' },
      help: { type: 'boolean' },
    },
  });
  const unknown = rowNames.find((name) => !ROW_NAMES.includes(name));
  if (unknown !== undefined) throw new Error(`unknown row: ${unknown}`);
  if (!/^[1-9]\d*$/.test(values.rounds)) throw new Error('--rounds needs a positive integer');
  const names = new Set(['kask']);
  const others = values.other.map((text) => {
    const [, name, file] = /^([^=]+)=(.+)$/.exec(text) ?? [];
    if (!name || !file) throw new Error('--other needs NAME=FILE');
    if (names.has(name)) throw new Error(`--other cannot use the name ${name}`);
    names.add(name);
    // A service runs in a temporary directory.
    const main = path.resolve(file);
    const stats = statSync(main, { throwIfNoEntry: false });
    if (!stats) throw new Error(`no such file: ${main}`);
    if (!stats.isFile() || !(stats.mode & 0o111)) throw new Error(`not an executable file: ${main}`);
    return { name, main };
  });
  // The page describes a run of all rows with the default options.
  if (values.write && args.length > 1) throw new Error('--write takes no other arguments');
  return { ...values, rowNames, rounds: Number(values.rounds), others };
}

async function run(): Promise<void> {
  const { rowNames, others } = options;
  const isChosen = (name: string): boolean => rowNames.length === 0 || rowNames.includes(name);
  mkdirSync(path.join(REPOSITORY, '.cache/bench'), { recursive: true });
  const reference = await buildPrograms();
  const directory = mkdtempSync(path.join(tmpdir(), 'kask-bench-'));
  const authority = CertificateAuthority.create(directory, 'Benchmark');
  const keyPair = authority.issueServer('server', { addresses: ['127.0.0.1'] });
  const cluster = await startCassandra();
  try {
    const references = goReferences(reference, cluster);
    const builds = [
      kaskOnCassandra(cluster),
      ...others.map(({ name, main }) => kaskOnCassandra(cluster, name, main)),
    ];
    await preloadWith(references[0] as Peer);
    const lines: string[][] = [];
    const perBuild = new Map<string, Cells>(builds.map(({ name }) => [name, {}]));
    for (const tls of [undefined, keyPair]) {
      const rows = ROWS.filter(({ name, traffic }) => isChosen(name) && traffic.isTls === (tls && true));
      if (rows.length === 0) continue;
      const goProcesses = await Promise.all(references.map(({ start }) => start(tls)));
      const running = await Promise.all(
        builds.map(async ({ name, start }) => ({ name, kask: await start(tls) })),
      );
      lines.push(...(await compare(running, goProcesses, rows)));
      for (const { name, kask } of running)
        perBuild.get(name)![tls ? 'Peak MiB, TLS' : 'Peak MiB'] = withVerdict(peakMib([kask.pid]), 0, 100);
      await KaskProcess.killAll();
    }
    const sections = [
      `Measured on ${new Date().toISOString().slice(0, 10)} with Node.js ${process.version}.`,
    ];
    if (lines.length > 0) sections.push(table(HEAD, lines));
    if (isChosen('process'))
      for (const build of builds) Object.assign(perBuild.get(build.name)!, await measureProcess(build));
    const buildLines = [...perBuild].map(([name, cells]) => [name, ...Object.values(cells)]);
    sections.push(table(['Build', ...Object.keys(perBuild.get('kask')!)], buildLines));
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
async function compare(builds: RunningPeer[], references: KaskProcess[], rows: Row[]): Promise<string[][]> {
  for (const reference of references) await send(reference, SATURATED, 1);
  for (const { kask } of builds) await warmUp(kask, SATURATED, WARM_UP.attacks);
  const peers = [...references, ...builds.map(({ kask }) => kask)];
  const lines: string[][] = [];
  for (const row of rows) {
    const attacks = row.traffic.closesConnections ? WARM_UP.attacksWithNewConnections : 1;
    for (const { kask } of builds) await warmUp(kask, { ...row.traffic, rate: undefined }, attacks);
    const rounds = new Map<KaskProcess, Figures[]>(peers.map((peer) => [peer, []]));
    const roundsOf = (peer: KaskProcess): Figures[] => rounds.get(peer)!;
    for (let round = 0; round < options.rounds; round++) {
      for (const peer of shuffled(peers))
        roundsOf(peer).push(await measure(peer, row.traffic, row.seconds ?? SECONDS));
    }
    for (const { name, kask } of builds) {
      const title = name === 'kask' ? row.title : `${row.title} (${name})`;
      lines.push(resultsOf({ ...row, title }, roundsOf(kask), references.map(roundsOf)));
      process.stderr.write(`${lines.at(-1)?.join('  ')}\n`);
    }
  }
  return lines;
}

async function warmUp(kask: KaskProcess, traffic: Traffic, attacks: number): Promise<void> {
  for (let i = 0; i < attacks; i++) await send(kask, traffic, WARM_UP.seconds);
}

/** Start time and idle CPU time of new processes, and the latency beside many open connections. */
async function measureProcess({ start }: Peer): Promise<Cells> {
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
  return {
    'Start, ms': withVerdict(median(startMs), 0, 600),
    'Idle CPU, ms/s': withVerdict(median(idleMs), 1, 2),
    [`p99 ratio, ${OPEN_CONNECTIONS} to ${SATURATED.connections} connections`]: withVerdict(
      slowdown,
      2,
      MAX_P99,
    ),
  };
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
    const p99Ms = new Map<KaskProcess, number>();
    for (const kask of shuffled([few, many])) p99Ms.set(kask, (await measure(kask, traffic, SECONDS)).p99Ms);
    ratios.push(p99Ms.get(many)! / p99Ms.get(few)!);
  }
  for (const socket of sockets) socket.destroy();
  return median(ratios);
}
