import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { KeyPair } from '../test/harness/http/certificates.js';
import { CLIENT_TIMEOUT_MS } from './client.js';
import { SESSIONS, VALUE_BYTES, WRITE_SHARE } from './failures.js';
import { OPEN_LOAD } from './load.js';

/** The limit of our client libraries for the TCP and TLS handshakes together. */
export const CONNECT_TIMEOUT_MS = 1_200;
/** How long workers take to connect before the first request, as in `open-load.go`. */
export const WORKERS_OPENING_MS = 15_000;

/** Reads and writes of the sessions that `preload` stores. */
export interface OpenLoad {
  /** The URL of a session without its key. */
  baseUrl: string;
  /** Requests a second. */
  rate: number;
  seconds: number;
  /** The time of the first request, as Unix time in milliseconds. By default, as soon as possible. */
  startsAt?: number;
  /** The size of written values, if not the usual one. */
  valueBytes?: number;
  closesConnections?: boolean;
  /** Gives each request to one of so many workers, chosen at random. Each keeps its own connection. */
  workers?: number;
  clientCertificate?: KeyPair;
  /**
   * Makes one of `every` requests a final delete. Their keys are `prefix` and a number, from 0. With
   * `isRepeated`, a delete without a response or with 5xx is sent once more, as by our MediaWiki extension.
   */
  logouts?: { prefix: string; every: number; isRepeated?: boolean };
  /** The host and port to which a load balancer moves new connections, and when it begins to do so. */
  next?: { host: string; afterSeconds: number };
}

export interface OpenOutcome {
  /** Milliseconds after the start of the load. */
  sentAt: number;
  /** How long after `sentAt` the generator began the request. A high value means that it lacks CPU time. */
  lateMs: number;
  latencyMs: number;
  /** 0 if there was no complete response. */
  status: number;
  isServed: boolean;
}

/** Runs `open-load.go`. The outcomes are in the order of the requests. */
export async function offer(load: OpenLoad): Promise<OpenOutcome[]> {
  const { baseUrl, rate, seconds, closesConnections = false, clientCertificate, logouts, next } = load;
  const flags = {
    prefix: baseUrl + encodeURIComponent(`wiki:MWSession:${VALUE_BYTES}:`),
    sessions: SESSIONS,
    bytes: load.valueBytes ?? VALUE_BYTES,
    'write-share': WRITE_SHARE,
    rate,
    seconds,
    'start-at': load.startsAt ?? 0,
    timeout: `${CLIENT_TIMEOUT_MS}ms`,
    'connect-timeout': `${CONNECT_TIMEOUT_MS}ms`,
    close: closesConnections,
    workers: load.workers ?? 0,
    ...(clientCertificate && { cert: clientCertificate.certificate, key: clientCertificate.key }),
    ...(logouts && { 'logout-prefix': baseUrl + logouts.prefix, 'logout-every': logouts.every }),
    'repeat-deletes': logouts?.isRepeated ?? false,
    ...(next && { 'next-host': next.host, 'next-after': `${next.afterSeconds}s` }),
  };
  const args = Object.entries(flags).map(([name, value]) => `-${name}=${value}`);
  const { stdout } = await promisify(execFile)(OPEN_LOAD, args, { maxBuffer: Infinity });
  return stdout
    .split('\n')
    .map((line) => JSON.parse(line) as Omit<OpenOutcome, 'isServed'>)
    .map((outcome) => ({ ...outcome, isServed: outcome.status >= 200 && outcome.status < 300 }));
}
