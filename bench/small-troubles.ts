import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { CQL_PORT } from '../test/harness/cassandra/addresses.js';
import type { CassandraCluster } from '../test/harness/cassandra/cluster.js';
import { CqlProxy } from '../test/harness/cassandra/cql-proxy.js';
import { type Certificates, createCertificates } from '../test/harness/http/certificates.js';
import { ChartRelease } from '../test/harness/kubernetes/chart-release.js';
import { EnvoyProcess } from '../test/harness/kubernetes/envoy.js';
import { fetchHelm } from '../test/harness/kubernetes/helm.js';
import { writeSidecar } from '../test/harness/kubernetes/sidecar.js';
import { eventually } from '../test/harness/poll.js';
import type { KaskProcess } from '../test/harness/service/kask.js';
import { temporaryDirectory } from '../test/harness/system/temporary-directory.js';
import { send } from './client.js';
import { withQuota } from './cpu-quota.js';
import { VALUE, VALUE_BYTES } from './failures.js';
import { cpuSeconds, preload, shuffled } from './load.js';
import { offer, type OpenLoad, type OpenOutcome, WORKERS_OPENING_MS } from './open-load.js';
import type { Nodes, Peer, ServerTls } from './peers.js';

/** The load before a trouble, and after it. */
const BEFORE_SECONDS = 1;
const AFTER_SECONDS = 4;
/** How long Kask gets twice the load of a path first, so that V8 compiles the code of a request. */
const WARM_UP_SECONDS = 12;
const LOGOUT_EVERY = 10;
/** How long the load balancer needs to notice a depooling or a stop: two periods of the chart's probe. */
const NOTICE_SECONDS = 4;
/** The Go service stops listening at SIGTERM, so Wikimedia delays the signal (`prestop_sleep`). */
const GO_PRE_STOP_MS = 7_000;
/** The default of `shutdown_delay_ms`. */
const SHUTDOWN_DELAY_MS = 5_000;
/** The time in which the load generator starts, and opens its first connections. */
const OPENING_MS = 500;
/** The longest wait for a service to serve again. The Go driver can take a minute to reconnect. */
const RETURN_MS = 90_000;
/** Logouts count as lost once none of them has applied for this long. Kask repeats them every second. */
const SETTLE_SECONDS = 5;

/** How requests reach a service. At its rate, Kask needs at most half a core. */
interface Path {
  title: string;
  rate: number;
  closesConnections?: boolean;
  workers?: number;
  /** Whether clients repeat a failed delete, as our MediaWiki extension does. */
  repeatsDeletes?: boolean;
  /** The program that checks client certificates. Without it, there is no TLS. */
  mutualTls?: 'service' | 'sidecar';
}

const PATHS: Path[] = [
  { title: 'kept connections', rate: 300 },
  { title: 'new connections', rate: 300, closesConnections: true },
  { title: 'kept, mutual TLS', rate: 300, mutualTls: 'service' },
  { title: 'new, mutual TLS', rate: 100, closesConnections: true, mutualTls: 'service' },
  { title: 'sidecar, mutual TLS', rate: 300, mutualTls: 'sidecar' },
];

interface SmallTrouble {
  title: string;
  seconds: number;
  /** Whether the load balancer moves new connections to a spare process. */
  movesClients?: boolean;
  /** Causes the trouble, which lasts until `end` resolves. */
  inject: (pod: Pod, end: Promise<unknown>) => Promise<unknown>;
}

/** A depooling and a stop last until all clients have left. A stop is last, because it ends the process. */
const SMALL_TROUBLES: SmallTrouble[] = [
  { title: 'none', seconds: 0, inject: (_, end) => end },
  { title: 'the service pauses, 2 s', seconds: 2, inject: ({ service }, end) => pause(service, end) },
  {
    title: 'Cassandra pauses, 2 s',
    seconds: 2,
    inject: ({ site }, end) => pause(site.cluster.nodes[0]!, end),
  },
  {
    title: 'a tenth of a core, 5 s',
    seconds: 5,
    inject: ({ service }, end) => withQuota(service, 0.1, () => end),
  },
  {
    title: 'outage of Cassandra, 12 s',
    seconds: 12,
    inject: ({ proxy }, end) => proxy.refuseDuring(() => end),
  },
  { title: 'depooling', seconds: 20, movesClients: true, inject: (pod, end) => pod.depool(end) },
  { title: 'stop', seconds: 15, movesClients: true, inject: (pod) => pod.stop() },
];

/** A service, and the folder of the chart that gives it a sidecar. */
export interface Candidate {
  peerOn: (nodes: Nodes) => Peer;
  chart: string;
}

interface SmallTroublesOptions {
  /** Has one node. */
  cluster: CassandraCluster;
  /** A service that needs no warm-up. It takes over clients, and checks the logouts. */
  spare: Peer;
  /** Selects cells by the titles of their path and trouble, joined by a comma. */
  cells: RegExp;
  /** Replaces the shared pool of kept connections by so many workers with their own connections. */
  workers?: number;
}

/**
 * Returns a line for each path and trouble. For each peer, it has the share of served requests and the lost
 * logouts if clients repeat nothing, and the lost logouts if they repeat a failed delete. Needs root.
 */
export async function compareSmallTroubles(
  candidates: Candidate[],
  { cluster, spare, cells, workers }: SmallTroublesOptions,
): Promise<string[][]> {
  const site = await Site.open(cluster, spare);
  const lines: string[][] = [];
  for (const route of PATHS.map((each) => (each.closesConnections ? each : { ...each, workers }))) {
    const troubles = SMALL_TROUBLES.filter(({ title }) => cells.test(`${route.title}, ${title}`));
    const once = await runTroubles(troubles, { candidates, route, site });
    // If no delete has failed, clients have nothing to repeat, and a second run would be the same.
    const failing = troubles.filter((trouble) => once.get(trouble)!.some(hasFailedDelete));
    const twice = await runTroubles(failing, { candidates, route: { ...route, repeatsDeletes: true }, site });
    for (const [i, trouble] of troubles.entries()) {
      const figures = once
        .get(trouble)!
        .flatMap((cell, column) => [...formatCell(cell), formatLost(twice.get(trouble)?.[column] ?? cell)]);
      lines.push([i === 0 ? `${route.title}, ${route.rate}/s` : '', trouble.title, ...figures]);
    }
  }
  return lines;
}

/**
 * Starts a pod of each candidate, and returns their cells for each trouble. One pod gets requests at a time,
 * in a random order.
 */
async function runTroubles(
  troubles: SmallTrouble[],
  { candidates, route, site }: { candidates: Candidate[]; route: Path; site: Site },
): Promise<Map<SmallTrouble, Cell[]>> {
  const rows = new Map<SmallTrouble, Cell[]>();
  if (troubles.length === 0) return rows;
  const pods: Pod[] = [];
  try {
    for (const candidate of candidates) pods.push(await Pod.start(candidate, route, site));
    for (const trouble of troubles) {
      const row: Cell[] = [];
      for (const [column, pod] of shuffled([...pods.entries()])) row[column] = await pod.run(trouble);
      const title = `${route.title}, ${trouble.title}${route.repeatsDeletes ? ', with a repeat' : ''}`;
      const failed = row.map(({ outcomes }) => outcomes.filter(({ isServed }) => !isServed).length);
      const lateMs = Math.max(...row.flatMap(({ outcomes }) => outcomes.map((each) => each.lateMs)));
      const notes = `failed: ${failed.join(' | ')}; the generator was at most ${lateMs} ms late`;
      console.error(`${title}: ${row.map(formatCell).join(' | ')}; ${notes}`);
      rows.set(trouble, row);
    }
    return rows;
  } finally {
    await Promise.all(pods.map((pod) => pod.remove()));
  }
}

interface Cell {
  outcomes: OpenOutcome[];
  /** The keys that have logged out, and those of them whose session is still stored. */
  logouts: string[];
  lost: string[];
}

function hasFailedDelete({ outcomes }: Cell): boolean {
  return outcomes.some(({ isServed }, i) => i % LOGOUT_EVERY === 0 && !isServed);
}

function formatCell(cell: Cell): string[] {
  const served = cell.outcomes.filter(({ isServed }) => isServed).length / cell.outcomes.length;
  return [String(Math.floor(100 * served)), formatLost(cell)];
}

function formatLost({ logouts, lost }: Cell): string {
  return lost.length === 0 ? '0' : `${lost.length} of ${logouts.length}`;
}

async function pause(target: { signal(name: NodeJS.Signals): void }, end: Promise<unknown>): Promise<void> {
  target.signal('SIGSTOP');
  await end;
  target.signal('SIGCONT');
}

/** The node, the certificates and the spare processes, which all pods share. */
class Site {
  private constructor(
    readonly cluster: CassandraCluster,
    readonly certificates: Certificates,
    readonly spares: { plain: KaskProcess; tls: KaskProcess },
  ) {}

  static async open(cluster: CassandraCluster, spare: Peer): Promise<Site> {
    await Promise.all([fetchHelm(), EnvoyProcess.fetch()]);
    const certificates = createCertificates({ addresses: ['127.0.0.1'] });
    const spares = { plain: await spare(), tls: await spare(serverTlsOf(certificates)) };
    await preload(spares.plain, VALUE_BYTES);
    return new Site(cluster, certificates, spares);
  }

  async store(keys: string[]): Promise<void> {
    for (const key of keys) await this.expectStatus([201], key, VALUE);
  }

  /** Returns the keys that still have a session when no further delete applies. */
  async remaining(keys: string[]): Promise<string[]> {
    let left = keys;
    for (let changedAt = performance.now(); performance.now() - changedAt < SETTLE_SECONDS * 1_000;) {
      const stored: string[] = [];
      for (const key of left) if ((await this.expectStatus([200, 404], key)) === 200) stored.push(key);
      if (stored.length === 0) return [];
      if (stored.length < left.length) changedAt = performance.now();
      left = stored;
      await sleep(500);
    }
    return left;
  }

  private async expectStatus(expected: number[], key: string, value?: Buffer): Promise<number> {
    const { status } = await send(this.spares.plain.url(key), value);
    if (!expected.includes(status)) throw new Error(`The spare process has answered ${status}`);
    return status;
  }
}

function serverTlsOf({ serverCertificate, serverKey, ca }: Certificates): ServerTls {
  return { certificate: serverCertificate, key: serverKey, clientCa: ca };
}

/** One service on one path, with its own proxy in front of the node, and perhaps the chart's sidecar. */
class Pod {
  service!: KaskProcess;
  private sidecar?: { envoy: EnvoyProcess; port: number; preStop: string[] };
  private shutdownDelayMs = SHUTDOWN_DELAY_MS;
  private readonly depoolFile = path.join(temporaryDirectory(), 'depooled');

  private constructor(
    private readonly route: Path,
    readonly site: Site,
    readonly proxy: CqlProxy,
  ) {}

  static async start({ peerOn, chart }: Candidate, route: Path, site: Site): Promise<Pod> {
    const pod = new Pod(route, site, await CqlProxy.start(site.cluster.contactPoints[0]!, CQL_PORT));
    await pod.startService(peerOn({ contactPoints: ['127.0.0.1'], port: pod.proxy.port }), chart);
    if (route.mutualTls === 'sidecar') await pod.startSidecar(chart);
    await pod.warmUp();
    return pod;
  }

  /** Only Kask has a management port. */
  private get isKask(): boolean {
    return this.service.management !== '';
  }

  /** Sends the load of the path before, during and after a trouble. */
  async run({ seconds: troubleSeconds, movesClients, inject }: SmallTrouble): Promise<Cell> {
    const { rate, mutualTls, workers, repeatsDeletes: isRepeated } = this.route;
    const seconds = BEFORE_SECONDS + troubleSeconds + AFTER_SECONDS;
    const prefix = `${randomUUID()}-`;
    const logouts = Array.from({ length: (rate * seconds) / LOGOUT_EVERY }, (_, i) => prefix + i);
    await this.site.store(logouts);
    await this.untilServes();
    const { host } = new URL(this.site.spares[mutualTls ? 'tls' : 'plain'].origin);
    const next = movesClients ? { host, afterSeconds: BEFORE_SECONDS + NOTICE_SECONDS } : undefined;
    const openingMs = OPENING_MS + (workers ? WORKERS_OPENING_MS : 0);
    const startsAt = Date.now() + openingMs;
    const [outcomes] = await Promise.all([
      this.offer({
        rate,
        seconds,
        workers,
        logouts: { prefix, every: LOGOUT_EVERY, isRepeated },
        next,
        startsAt,
      }),
      sleep(openingMs + BEFORE_SECONDS * 1_000).then(() => inject(this, sleep(troubleSeconds * 1_000))),
    ]);
    // The proxy would otherwise keep every statement of the run.
    this.proxy.executions.length = 0;
    return { outcomes, logouts, lost: await this.site.remaining(logouts) };
  }

  /** The Go reference ignores the file, so only the load balancer acts for it. */
  async depool(end: Promise<unknown>): Promise<void> {
    writeFileSync(this.depoolFile, '');
    await end;
    rmSync(this.depoolFile);
  }

  /** Acts as Kubernetes does: runs the preStop hooks, and sends SIGTERM. */
  async stop(): Promise<void> {
    const [program, ...args] = this.sidecar?.preStop ?? [];
    const signalAfterMs = this.isKask ? 0 : Math.max(GO_PRE_STOP_MS, this.shutdownDelayMs);
    await Promise.all([
      program && promisify(execFile)(program, args),
      sleep(signalAfterMs).then(() => this.service.stop()),
    ]);
  }

  async remove(): Promise<void> {
    await Promise.all([this.service.kill(), this.sidecar?.envoy.stop(), this.proxy.stop()]);
  }

  /** Starts the service with the limit of connections and the delay of a stop that it has in the chart. */
  private async startService(start: Peer, chart: string): Promise<void> {
    const mesh = { enabled: this.route.mutualTls === 'sidecar', public_port: 8443, existingSecret: 'tls' };
    const { config } = new ChartRelease({ mesh }, { chart });
    this.shutdownDelayMs = Number(config.shutdown_delay_ms ?? SHUTDOWN_DELAY_MS);
    const tls = this.route.mutualTls === 'service' ? serverTlsOf(this.site.certificates) : undefined;
    this.service = await start(tls, {
      limits: { connections: tls ? 500 : 1_000 },
      ...(tls && { authorization: { clients: { client: { may: ['read', 'write', 'delete'] } } } }),
      shutdown_delay_ms: this.shutdownDelayMs,
      depool_file: this.depoolFile,
      management: { listen_address: '127.0.0.1', listen_port: 0 },
    });
  }

  private async startSidecar(chart: string): Promise<void> {
    const { file, port, preStop } = await writeSidecar({
      chart,
      client_auth: 'required',
      upstreamPort: Number(new URL(this.service.origin).port),
      certificates: this.site.certificates,
    });
    this.sidecar = { envoy: await EnvoyProcess.start(file), port, preStop };
  }

  /** Prints the CPU time at the rate of the path, which shows whether that rate suits this machine. */
  private async warmUp(): Promise<void> {
    const { rate, title } = this.route;
    await this.untilServes();
    if (this.isKask) {
      await this.offer({ rate, seconds: 3, logouts: { prefix: randomUUID(), every: LOGOUT_EVERY } });
      await this.offer({ rate: 2 * rate, seconds: WARM_UP_SECONDS });
    }
    const before = cpuSeconds(this.service.pid);
    await this.offer({ rate, seconds: 2 });
    console.error(
      `${title}: a service uses ${((cpuSeconds(this.service.pid) - before) / 2).toFixed(2)} cores`,
    );
  }

  /** Waits until the previous trouble is over. */
  private async untilServes(): Promise<void> {
    await eventually(async () => {
      const isReady = !this.isKask || (await send(`${this.service.management}/healthz/ready`)).status === 200;
      const [outcome] = await this.offer({ rate: 1, seconds: 1 });
      if (!isReady || !outcome?.isServed)
        throw new Error(
          `A service does not serve (status ${outcome?.status}):\n${this.service.stdout.slice(-1_000)}`,
        );
    }, RETURN_MS);
  }

  private offer(load: Omit<OpenLoad, 'baseUrl'>): Promise<OpenOutcome[]> {
    const { closesConnections, mutualTls } = this.route;
    const { clientCertificate: certificate, clientKey: key } = this.site.certificates;
    const origin = this.sidecar ? `https://127.0.0.1:${this.sidecar.port}` : this.service.origin;
    return offer({
      baseUrl: origin + this.service.path(''),
      closesConnections,
      clientCertificate: mutualTls && { certificate, key },
      ...load,
    });
  }
}
