import { execFile, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { KaskProcess } from '../test/harness/service/kask.js';
import { REPOSITORY } from '../test/harness/repository.js';

const DIRECTORY = path.join(REPOSITORY, '.cache/bench');
const VEGETA_PACKAGE = 'github.com/tsenart/vegeta/v12@v12.13.0';
const VEGETA = path.join(DIRECTORY, 'vegeta');
export const OPEN_LOAD = path.join(DIRECTORY, 'open-load');
const TARGETS = path.join(DIRECTORY, 'targets');
const RESULTS = path.join(DIRECTORY, 'results');
const KEYS = 10_000;
/** Time for starting vegeta and opening connections. What happens in it is not measured. */
const OPENING_MS = 200;
/** The load on a service that is not being measured. */
const WAITING = { rate: 50, keys: 1_000 };

const run = promisify(execFile);

/** Requests of one kind, for random sessions. */
export interface Traffic {
  connections: number;
  bytes: number;
  writeShare: number;
  /** Requests per second. Without a rate, each connection sends its next request after the response. */
  rate?: number;
  /** Opens a connection for each request. */
  closesConnections?: boolean;
  isTls?: boolean;
}

/** One measurement of a service. */
export interface Sample {
  latenciesMs: number[];
  /** The time from the first request to the last. */
  seconds: number;
  cpuSeconds: number;
}

interface Result {
  /** Milliseconds since the epoch. */
  sentAt: number;
  latencyMs: number;
}

/** Builds the load generators and the Go reference, and returns the path of the reference. Needs Go. */
export async function buildPrograms(): Promise<string> {
  mkdirSync(DIRECTORY, { recursive: true });
  const env = { ...process.env, GOBIN: DIRECTORY };
  await run('go', ['install', VEGETA_PACKAGE], { env });
  await run('go', ['build', '-o', OPEN_LOAD, 'open-load.go'], { cwd: path.join(REPOSITORY, 'bench') });
  return buildGoReference();
}

/** Returns the path of the program. Needs Go. */
export async function buildGoReference(): Promise<string> {
  const reference = path.join(DIRECTORY, 'go-reference');
  await run('go', ['build', '-o', reference, '.'], { cwd: path.join(REPOSITORY, 'bench/go-reference') });
  return reference;
}

/** Writes every session that traffic with values of this size reads. */
export async function preload(peer: KaskProcess, bytes: number): Promise<void> {
  writeFileSync(valueFile(bytes), Buffer.alloc(bytes, 'session '));
  const targets = Array.from({ length: KEYS }, (_, key) => targetOf(peer, bytes, key, 'POST'));
  writeFileSync(TARGETS, targets.join('\n'));
  await attack(['-lazy', '-rate=0', '-max-workers=16']);
  await readResults();
}

/** Sends requests without measuring them. */
export async function send(peer: KaskProcess, traffic: Traffic, seconds: number): Promise<void> {
  const { connections, rate = 0, closesConnections = false } = traffic;
  const durationMs = Math.round(seconds * 1_000);
  // vegeta reads all targets before its first request, and repeats them if they run out.
  const count = rate === 0 ? KEYS : Math.ceil((rate * durationMs) / 1_000);
  writeFileSync(TARGETS, targetsOf(peer, traffic, count).join('\n'));
  await attack([
    ...[`-rate=${rate}`, `-connections=${connections}`, `-duration=${durationMs}ms`],
    rate === 0 ? `-max-workers=${connections}` : `-max-connections=${connections}`,
    `-keepalive=${!closesConnections}`,
  ]);
}

/**
 * Sends a low load until the returned function is called. In production a service is never idle, and after an
 * idle time, V8 has to optimize the code of a request again.
 */
export function keepBusy(peer: KaskProcess, traffic: Traffic): () => void {
  const flags = [`-rate=${WAITING.rate}`, '-max-body=0', '-insecure', '-http2=false'];
  const vegeta = spawn(VEGETA, ['attack', ...flags], { stdio: ['pipe', 'ignore', 'inherit'] });
  const stop = (): void => {
    process.off('exit', stop);
    vegeta.kill('SIGKILL');
  };
  process.on('exit', stop);
  // The caller may stop vegeta before it has read the targets.
  vegeta.stdin.on('error', () => undefined).end(targetsOf(peer, traffic, WAITING.keys).join('\n'));
  return stop;
}

export async function measure(peer: KaskProcess, traffic: Traffic, seconds: number): Promise<Sample> {
  const sending = send(peer, traffic, OPENING_MS / 1_000 + seconds);
  await sleep(OPENING_MS);
  const start = Date.now();
  const before = cpuSeconds(peer.pid);
  await sending;
  const used = cpuSeconds(peer.pid) - before;
  const results = (await readResults()).filter(({ sentAt }) => sentAt >= start);
  const lastSentAt = results.reduce((last, { sentAt }) => Math.max(last, sentAt), start);
  const firstSentAt = results.reduce((first, { sentAt }) => Math.min(first, sentAt), lastSentAt);
  return {
    latenciesMs: results.map(({ latencyMs }) => latencyMs),
    seconds: (lastSentAt - firstSentAt) / 1_000,
    cpuSeconds: used,
  };
}

/**
 * Returns the items in a random order. Each order is equally likely, which a sort with a random comparison
 * does not achieve.
 */
export function shuffled<T>(items: readonly T[]): T[] {
  const result: T[] = [];
  for (const item of items) result.splice(randomInt(result.length + 1), 0, item);
  return result;
}

function targetsOf(peer: KaskProcess, traffic: Traffic, count: number): string[] {
  return Array.from({ length: count }, () => {
    const key = Math.floor(Math.random() * KEYS);
    return targetOf(peer, traffic.bytes, key, Math.random() < traffic.writeShare ? 'POST' : 'GET');
  });
}

function targetOf(peer: KaskProcess, bytes: number, key: number, method: string): string {
  const line = `${method} ${peer.url(`wiki:MWSession:${bytes}:${key}`)}\n`;
  return method === 'GET' ? line : `${line}@${valueFile(bytes)}\n`;
}

function valueFile(bytes: number): string {
  return path.join(DIRECTORY, `value-${bytes}`);
}

async function attack(options: string[]): Promise<void> {
  const fixed = [
    '-max-body=0',
    '-insecure',
    '-http2=false',
    // A closed connection blocks its port for a minute. With one address for all attacks, vegeta would wait
    // for free ports.
    `-laddr=127.255.${randomInt(1, 255)}.${randomInt(1, 255)}`,
    `-targets=${TARGETS}`,
    `-output=${RESULTS}`,
  ];
  await run(VEGETA, ['attack', ...fixed, ...options]);
}

/** Reads the results of the last attack. Throws if a response had an unexpected status. */
async function readResults(): Promise<Result[]> {
  const { stdout } = await run(VEGETA, ['encode', '-to=csv', RESULTS], { maxBuffer: Infinity });
  const results: Result[] = [];
  for (const line of stdout.trim().split('\n')) {
    const [sentAt, status, latency, , , error] = line.split(',');
    // With -lazy, this is the end of the targets.
    if (error === 'no targets to attack') continue;
    if (status !== '200' && status !== '201') throw new Error(`Unexpected response: ${status} ${error}`);
    results.push({ sentAt: Number(sentAt) / 1e6, latencyMs: Number(latency) / 1e6 });
  }
  return results;
}

/** CPU time of all threads, as counted by the scheduler. */
export function cpuSeconds(pid: number): number {
  const threads = readdirSync(`/proc/${pid}/task`);
  const times = threads.map((thread) => readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'));
  return times.reduce((sum, text) => sum + Number(text.split(' ')[0]), 0) / 1e9;
}
