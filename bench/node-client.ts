// Runs the Node.js client of this checkout and of baselines through pauses, bursts, a restart and slow
// storage, each on new processes of this checkout's Kask with the embedded store. Needs Linux and HAProxy.
// Usage: npm run --silent build && npx tsx bench/node-client.ts [BASELINE...] [--rows REGEXP]
import { fork, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect } from 'node:net';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createServer } from 'node:tls';
import { program } from 'commander';
import { KaskClient } from '../clients/typescript/src/kask-client.js';
import { createCertificates } from '../test/harness/http/certificates.js';
import { eventually } from '../test/harness/poll.js';
import { REPOSITORY } from '../test/harness/repository.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { freePort } from '../test/harness/system/free-ports.js';
import { temporaryDirectory } from '../test/harness/system/temporary-directory.js';
import type { Job, Load, Result } from './node-client-load.js';
import { table } from './report.js';

/** The sidecar terminates mutual TLS. `one of three` is behind a TCP balancer without health checks. */
type Route = 'mutual TLS' | 'plain HTTP' | 'sidecar' | 'one of three' | 'restart' | 'slow storage';

interface Row {
  route: Route;
  title: string;
  load: Load;
  /** The delay of each request with slow storage. */
  delayMs?: number;
}

interface Site {
  url: string;
  processes: KaskProcess[];
  proxy?: { kill(): unknown };
  /** Starts a trouble other than a pause. */
  disturb?: () => unknown;
}

const RATES = [300, 1_000];
/** The time that a client gets after the load to repeat its failed logouts. */
const REPEATS_MS = 3_000;

const pauses = (route: Route, lengths: number[]): Row[] =>
  lengths.flatMap((pauseSeconds) =>
    RATES.map((rate) => ({
      route,
      title: `${pauseSeconds > 0 ? `pause of ${pauseSeconds} s` : 'quiet'}, ${rate}/s`,
      load: { rate, pauseSeconds, afterSeconds: 5 },
    })),
  );

const bursts = (route: Route): Row[] => [
  { route, title: '5000 calls, 32 at a time', load: { calls: 5_000, atOnce: 32 } },
  { route, title: '5000 calls at once', load: { calls: 5_000, atOnce: 5_000 } },
];

const slow = (delayMs: number, rate: number, pages?: 'changing' | 'mixed'): Row => ({
  route: 'slow storage',
  title: `${delayMs} ms, ${rate}${pages ? ` ${pages} pages of one user` : ''}/s`,
  load: { rate, pauseSeconds: 0, afterSeconds: 11, ...(pages && { pages }) },
  delayMs,
});

const ROWS: Row[] = [
  ...pauses('mutual TLS', [0, 2, 5, 20]),
  ...bursts('mutual TLS'),
  {
    route: 'mutual TLS',
    title: '1000 calls for one key',
    load: { calls: 1_000, atOnce: 1_000, hasOneKey: true },
  },
  ...pauses('plain HTTP', [2, 5, 20]),
  ...bursts('plain HTTP'),
  ...pauses('sidecar', [2, 5, 20]),
  ...pauses('one of three', [10]),
  ...RATES.map((rate): Row => ({
    route: 'restart',
    title: `${rate}/s`,
    load: { rate, pauseSeconds: 0, afterSeconds: 7 },
  })),
  ...RATES.flatMap((rate) => [slow(250, rate), slow(1_000, rate)]),
  slow(1_200, 5, 'changing'),
  slow(1_200, 5, 'mixed'),
];

const certificates = createCertificates({ addresses: ['127.0.0.1'] });
const clientFiles = {
  ca: certificates.ca,
  cert: certificates.clientCertificate,
  key: certificates.clientKey,
};

/** Starts Kask with the chart's limit of connections. */
function startKask(hasTls: boolean, settings = {}): Promise<KaskProcess> {
  const { serverCertificate: cert, serverKey: key, ca } = certificates;
  return KaskProcess.start({
    storage: 'embedded',
    embedded: { path: temporaryDirectory() },
    limits: { connections: hasTls ? 500 : 1_000 },
    ...(hasTls && {
      tls: { cert, key, client_ca: ca, client_auth: 'required' },
      authorization: { clients: { client: { may: ['read', 'write', 'delete'] } } },
    }),
    ...settings,
  });
}

/** Starts HAProxy in front of the processes. */
async function behindProxy(processes: KaskProcess[], mode: 'http' | 'tcp'): Promise<Site> {
  const [port, directory] = [await freePort(), temporaryDirectory()];
  const [file, identity] = [path.join(directory, 'haproxy.cfg'), path.join(directory, 'server.pem')];
  const { serverCertificate, serverKey, ca } = certificates;
  writeFileSync(identity, [serverCertificate, serverKey].map((each) => readFileSync(each)).join('\n'));
  const tls = mode === 'http' ? `ssl crt ${identity} ca-file ${ca} verify required` : '';
  const lines = [
    ...['global', 'maxconn 8000', 'listen kask', `mode ${mode}`, 'balance roundrobin'],
    `bind 127.0.0.1:${port} ${tls}`,
    ...['connect', 'client', 'server'].map((name) => `timeout ${name} 1m`),
    ...processes.map(({ pid, origin }) => `server kask-${pid} ${new URL(origin).host}`),
  ];
  writeFileSync(file, `${lines.join('\n')}\n`);
  const proxy = spawn('/usr/sbin/haproxy', ['-f', file], { stdio: 'inherit' });
  return { url: `https://127.0.0.1:${port}${processes[0]!.path('')}`, processes, proxy };
}

/** Terminates mutual TLS in front of a process, and delays each request once the site is disturbed. */
async function behindDelay(kask: KaskProcess, delayMs = 0): Promise<Site> {
  const { serverCertificate, serverKey } = certificates;
  const [cert, key, ca] = [serverCertificate, serverKey, certificates.ca].map((file) => readFileSync(file));
  let isSlow = false;
  const server = createServer({ cert, key, ca, requestCert: true, noDelay: true }, (socket) => {
    const upstream = connect(Number(new URL(kask.origin).port), '127.0.0.1').on('error', () => undefined);
    socket.on('error', () => undefined).on('close', () => setTimeout(() => upstream.destroy(), delayMs));
    socket.on('data', (bytes: Buffer) => setTimeout(() => upstream.write(bytes), isSlow ? delayMs : 0));
    upstream.setNoDelay().pipe(socket);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}${kask.path('')}`;
  return { url, processes: [kask], proxy: { kill: () => server.close() }, disturb: () => (isSlow = true) };
}

/** Starts a process that is stopped when the site is disturbed, and started again on the same port. */
async function restarting(): Promise<Site> {
  const settings = { listen_port: await freePort(), embedded: { path: temporaryDirectory() } };
  const processes = [await startKask(true, settings)];
  const disturb = async (): Promise<void> => {
    await processes[0]!.stop();
    const stoppedAt = performance.now();
    processes[0] = await startKask(true, settings);
    console.error(`Kask was down for ${Math.round(performance.now() - stoppedAt)} ms`);
  };
  return { url: processes[0]!.url(''), processes, disturb };
}

async function startSite({ route, delayMs }: Row): Promise<Site> {
  if (route === 'restart') return restarting();
  if (route === 'slow storage') return behindDelay(await startKask(false), delayMs);
  if (route === 'sidecar') return behindProxy([await startKask(false)], 'http');
  if (route === 'one of three')
    return behindProxy(await Promise.all([true, true, true].map((hasTls) => startKask(hasTls))), 'tcp');
  const kask = await startKask(route === 'mutual TLS');
  return { url: kask.url(''), processes: [kask] };
}

/** Counts the keys that still have a session. Processes share no store, so this needs a single one. */
async function countSessions(kask: KaskProcess, keys: string[]): Promise<number> {
  const { ca, cert, key } = clientFiles;
  const pems = { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
  const tls = kask.origin.startsWith('https:') ? pems : undefined;
  const client = new KaskClient({ url: kask.url(''), tls, timeoutMs: 60_000 });
  // The process may still be working off abandoned connections.
  await eventually(() => client.get('any'), 60_000);
  const sessions = await Promise.all(keys.map((each) => client.get(each)));
  client.close();
  return sessions.filter(Boolean).length;
}

async function measure(row: Row, checkout: string): Promise<string[]> {
  const { route, load } = row;
  const { url, processes, proxy, disturb } = await startSite(row);
  const child = fork(path.join(REPOSITORY, 'bench/node-client-load.ts'));
  try {
    const tls = route === 'plain HTTP' ? undefined : clientFiles;
    const job: Job = {
      checkout,
      url,
      tls,
      pids: route === 'restart' ? [] : processes.map(({ pid }) => pid),
      prefix: randomUUID(),
      load,
    };
    const result = await new Promise<Result>((resolve, reject) => {
      child.on('close', () => reject(new Error('The load has ended without a result')));
      child.on('message', (message: Result | 'warm') =>
        message === 'warm' ? disturb?.() : resolve(message),
      );
      child.send(job);
    });
    const { failedLogouts } = result;
    if (failedLogouts.length > 0) await sleep(REPEATS_MS);
    const lost =
      processes.length > 1 ? failedLogouts.length : await countSessions(processes[0]!, failedLogouts);
    return [
      `${result.failed} of ${result.calls}`,
      ...[result.failedLater, lost, result.connections, Math.round(result.longestMs)].map(String),
      ...[result.medianMs, result.seconds, result.clientCpuSeconds, result.kaskCpuSeconds].map((figure) =>
        figure.toFixed(2),
      ),
    ];
  } finally {
    child.kill();
    proxy?.kill();
    await Promise.all(processes.map((kask) => kask.kill()));
  }
}

program
  .argument('[baselines...]', 'checkouts from before the change, with their packages')
  .option('--rows <regexp>', 'selects rows, such as "sidecar, pause of 5"', '')
  .parse();
const selection = new RegExp(program.opts<{ rows: string }>().rows);

const FAILURES = ['Failed', 'Failed from 1 s after the pause', 'Lost logouts', 'New connections'];
const TIMES = ['Longest call, ms', 'p50, ms', 'Duration, s', 'CPU of the client, s', 'CPU of Kask, s'];
console.log(table(['Load', 'Client', ...FAILURES, ...TIMES], []));
for (const row of ROWS) {
  const title = `${row.route}, ${row.title}`;
  if (!selection.test(title)) continue;
  for (const checkout of [...program.args, REPOSITORY]) {
    const cells = [title, checkout === REPOSITORY ? 'this' : checkout, ...(await measure(row, checkout))];
    console.log(`| ${cells.join(' | ')} |`);
  }
}
