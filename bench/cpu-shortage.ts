import http from 'node:http';
import https from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { createSecureContext } from 'node:tls';
import { CertificateAuthority } from '../test/harness/http/certificates.js';
import type { KaskProcess } from '../test/harness/service/kask.js';
import { temporaryDirectory } from '../test/harness/system/temporary-directory.js';
import { CLIENT_TIMEOUT_MS } from './client.js';
import { withQuota } from './cpu-quota.js';
import { VALUE, VALUE_BYTES, WRITE_SHARE } from './failures.js';
import { measure, preload, send, type Traffic } from './load.js';
import { offer } from './open-load.js';
import type { Peer } from './peers.js';
import { pool } from './report.js';

const PERIOD_SECONDS = 5;
const PERIODS = 4;
const LOAD_SECONDS = PERIODS * PERIOD_SECONDS;
/** How long half of the capacity is sent after the overload. The quota stays. */
const RECOVERY_SECONDS = 30;
/** A slower response does not count as normal service. */
const NORMAL_MS = 1_000;
const WARM_UP_SECONDS = 15;
/** The number of probes of each kind, and of logouts. Each opens a connection. */
const CHECKS = 40;
const BURST = 500;
const CORES = 0.25;
const TRAFFIC: Traffic = { connections: 32, bytes: VALUE_BYTES, writeShare: WRITE_SHARE };
/** A context for each connection would spread a burst over seconds. */
const TLS_CLIENT = { rejectUnauthorized: false, secureContext: createSecureContext() };
const MANAGEMENT = { management: { listen_address: '127.0.0.1', listen_port: 0 } };

/** The figures of one peer, by their titles. */
type Column = Record<string, string | number>;

/**
 * Gives each peer a quarter of a core, and three times the requests that the first peer then serves: on new
 * and on kept connections, with and without TLS. Needs root.
 */
export async function compareCpuShortage(peers: Peer[]): Promise<string[][]> {
  const authority = CertificateAuthority.create(temporaryDirectory(), 'Benchmark');
  const lines: string[][] = [];
  for (const tls of [undefined, authority.issueServer('server', { addresses: ['127.0.0.1'] })]) {
    const services = await Promise.all(peers.map((start) => start(tls, MANAGEMENT)));
    if (!tls) await preload(services[0]!, VALUE_BYTES);
    for (const closesConnections of [false, true]) {
      const title = `${closesConnections ? 'new' : 'kept'} connections${tls ? ' with TLS' : ''}`;
      lines.push(...(await compareRow(title, services, { ...TRAFFIC, closesConnections })));
    }
    await Promise.all(services.map((service) => service.kill()));
  }
  return lines;
}

async function compareRow(title: string, services: KaskProcess[], traffic: Traffic): Promise<string[][]> {
  const columns: Column[] = [];
  let rate: number | undefined;
  for (const service of services) {
    // Only Kask has a management port, and only Kask compiles its code while it runs.
    await send(service, traffic, service.management ? WARM_UP_SECONDS : 1);
    const { perSecond } = pool([await withQuota(service, CORES, () => measure(service, traffic, 4))]);
    rate ??= Math.round(3 * perSecond);
    const column = {
      'capacity, a second': perSecond.toFixed(0),
      ...(traffic.closesConnections && (await withQuota(service, CORES, () => burst(service)))),
      ...(await overload(service, { ...traffic, rate })),
    };
    console.error(title, column);
    columns.push(column);
  }
  return Object.keys(columns[0]!).map((name, i) => [
    i === 0 ? `${rate}/s on ${title}` : '',
    name,
    ...columns.map((column) => String(column[name] ?? '')),
  ]);
}

async function burst(service: KaskProcess): Promise<Column> {
  const read = () => statusOf(service.url('absent'), { timeout: 15_000 });
  const statuses = await Promise.all(Array.from({ length: BURST }, read));
  return { [`failed in a burst of ${BURST}`]: statuses.filter((status) => status !== 404).length };
}

async function overload(service: KaskProcess, traffic: Traffic & { rate: number }): Promise<Column> {
  const sessions = Array.from({ length: CHECKS }, (_, i) => service.url(`logout:${i}`));
  for (const url of sessions) await statusOf(url, { method: 'POST' });
  const load = (rate: number, seconds: number) =>
    offer({ baseUrl: service.url(''), rate, seconds, closesConnections: traffic.closesConnections });
  // The Go reference has no health check, so its 404 counts as an answer.
  const probe = (url: string) => countFailures(async () => [200, 404].includes(await statusOf(url)));
  const [during, after, ready, scrapes, main] = await withQuota(service, CORES, () =>
    Promise.all([
      load(traffic.rate, LOAD_SECONDS),
      sleep(LOAD_SECONDS * 1_000).then(() => load(Math.round(traffic.rate / 6), RECOVERY_SECONDS)),
      service.management && probe(`${service.management}/healthz/ready`),
      service.management &&
        countFailures(async () => (await statusOf(`${service.management}/metrics`)) === 200, PERIODS),
      probe(`${service.origin}/healthz/live`),
      countFailures(async (i) => (await statusOf(sessions[i]!, { method: 'DELETE' })) === 204),
    ]),
  );
  const left = await Promise.all(sessions.map((url) => statusOf(url, { timeout: 30_000 })));
  const periods = during
    .filter(({ isServed }) => isServed)
    .map(({ sentAt, latencyMs }) => Math.floor((sentAt + latencyMs) / 1_000 / PERIOD_SECONDS));
  const servedIn = (period: number) => periods.filter((each) => each === period).length / PERIOD_SECONDS;
  const lastBad = after.filter(({ isServed, latencyMs }) => !isServed || latencyMs > NORMAL_MS).at(-1);
  const recovery = lastBad ? lastBad.sentAt / 1_000 : 0;
  return {
    'served a second, in each 5 s': Array.from({ length: PERIODS }, (_, i) => servedIn(i).toFixed(0)).join(
      ', ',
    ),
    'normal again after, s':
      recovery > RECOVERY_SECONDS - 1 ? `> ${RECOVERY_SECONDS - 1}` : recovery.toFixed(1),
    [`failed probes of ${CHECKS}: management port`]: ready,
    [`failed probes of ${CHECKS}: main port`]: main,
    [`failed scrapes of ${PERIODS}`]: scrapes,
    [`lost logouts of ${CHECKS}`]: left.filter((status) => status !== 404).length,
  };
}

/** Spreads checks over the time of the overload, and returns how many of them resolve with false. */
async function countFailures(check: (index: number) => Promise<boolean>, count = CHECKS): Promise<number> {
  const checks = Array.from({ length: count }, async (_, i) => {
    await sleep(((i + Math.random()) * LOAD_SECONDS * 1_000) / count);
    return check(i);
  });
  return (await Promise.all(checks)).filter((hasPassed) => !hasPassed).length;
}

/** Sends a request on a new connection. Resolves with 0 if there is no response. */
function statusOf(url: string, { method = 'GET', timeout = CLIENT_TIMEOUT_MS } = {}): Promise<number> {
  const options = { method, agent: false, ...TLS_CLIENT, signal: AbortSignal.timeout(timeout) };
  return new Promise((resolve) => {
    (url.startsWith('https') ? https : http)
      .request(url, options, (response) => resolve(response.resume().statusCode!))
      .on('error', () => resolve(0))
      .end(method === 'POST' ? VALUE : undefined);
  });
}
