import { eventually } from '../harness/poll.js';
import { type Reply, send } from '../harness/http/send.js';
import { SessionModel } from '../harness/storage/session-model.js';

export const DATACENTERS = ['eqiad', 'codfw'] as const;
export type Datacenter = (typeof DATACENTERS)[number];

/** Kask or the Go reference in one datacenter. */
export interface Endpoint {
  url(session: string): string;
}

/** One request as its client saw it. */
export interface Sample {
  /** Start of the request, by `performance.now()`. */
  at: number;
  durationMs: number;
  /**
   * For example `GET 503 unavailable`, or `DELETE 202 delete_pending`. Undefined if the answer was the
   * expected one.
   */
  failure?: string;
}

/** Failures that contradict an acknowledged write or logout. */
export const WRONG_ANSWER = /^(GET|PATCH) (404 not_found|older value|alive after its logout)$/;

const VALUE_BYTES = 2_000;
/** Two cores that start three nodes delay the clients themselves by seconds. */
const CLIENT_TIMEOUT_MS = 20_000;
const SESSIONS = 200;
/** The oldest sessions are only read and deleted: a concurrent write could create a deleted session again. */
const READ_ONLY = 25;
/** The logouts of about two minutes are read again. */
const RECENT_LOGOUTS = 60;
/** Enough to keep two cores busy, and too few for the concurrency limit of Kask. */
const SATURATING_CLIENTS = 8;
const TICK_MS = 5;

/**
 * Clients in one datacenter that start requests at a constant rate, however long the answers take. A
 * SessionModel checks each read and renewal.
 */
export class Load {
  readonly samples: Sample[] = [];
  /** By session, the answer to its DELETE, such as `202 delete_pending`. */
  readonly deleted = new Map<string, string>();
  /** Sessions that were written and not deleted, oldest first. */
  readonly sessions: string[] = [];
  /** Sessions whose logout was acknowledged, oldest first. */
  private readonly loggedOut: string[] = [];
  private readonly models = new Map<string, SessionModel<number>>();
  private readonly inWrites = new Set<string>();
  private readonly running = new Set<Promise<void>>();
  private timer: NodeJS.Timeout | undefined;
  private static sessionCount = 0;
  private static writeCount = 0;

  constructor(
    /** Can be changed, as when a site sends its users to another datacenter. */
    public service: Endpoint,
    /** The Go reference has no PATCH, so its clients read instead. */
    private readonly canRenew = true,
  ) {}

  /** Call this before `start`, while the cluster is healthy. */
  async createSessions(): Promise<void> {
    for (let i = 0; i < SESSIONS; i++) await eventually(async () => expect(await this.create()).toBe(true));
  }

  start(requestsPerSecond: number): void {
    const started = performance.now();
    let sent = 0;
    this.timer = setInterval(() => {
      for (const due = ((performance.now() - started) * requestsPerSecond) / 1_000; sent < due; sent++) {
        const request = this.sendNext().finally(() => this.running.delete(request));
        this.running.add(request);
      }
    }, TICK_MS);
  }

  async stop(): Promise<void> {
    clearInterval(this.timer);
    await Promise.all(this.running);
  }

  /** Sends requests as fast as a few clients get their answers, and returns how many ended in a second. */
  async measureCapacity(requests: number): Promise<number> {
    const started = performance.now();
    let left = requests;
    const client = async (): Promise<void> => {
      while (left-- > 0) await this.sendNext();
    };
    await Promise.all(Array.from({ length: SATURATING_CLIENTS }, client));
    return (requests * 1_000) / (performance.now() - started);
  }

  /** Checks that clients read the latest value of every session that was not deleted. */
  async expectLatestValues(): Promise<void> {
    for (const session of [...this.sessions])
      await eventually(async () => {
        const judge = this.models.get(session)!.beginRead();
        const { status, body } = await send(this.service.url(session));
        expect([session, status, judge(parseInt(body.toString()))]).toEqual([session, 200, 'ok']);
      }, 10_000);
  }

  /** The mix of production: 75 % reads, 24 % writes and renewals, 1 % deletes. */
  private async sendNext(): Promise<void> {
    const draw = Math.random();
    if (draw < 0.02) await this.request('GET', `absent${draw}`, 404);
    else if (draw < 0.07) await this.request('GET', this.anyLoggedOut(), 404);
    else if (draw < 0.75) await this.request('GET', this.anySession(), 200);
    else if (draw < 0.77) await this.create();
    else if (draw < 0.82 && this.canRenew) await this.request('PATCH', this.anySession(), 204);
    else if (draw < 0.82) await this.request('GET', this.anySession(), 200);
    else if (draw < 0.99 || this.sessions.length < SESSIONS / 2) await this.write(this.anySession(READ_ONLY));
    else await this.delete();
  }

  private async create(): Promise<boolean> {
    const session = `session${Load.sessionCount++}`;
    this.models.set(session, new SessionModel());
    const isStored = await this.write(session);
    if (isStored) this.sessions.push(session);
    return isStored;
  }

  /** Not concurrently for the same session: either of the values could be the latest. */
  private async write(session: string): Promise<boolean> {
    if (this.inWrites.has(session)) return false;
    this.inWrites.add(session);
    const acknowledge = this.models.get(session)!.beginChange(++Load.writeCount);
    const isStored = (await this.request('POST', session, 201)).status === 201;
    if (isStored) acknowledge();
    this.inWrites.delete(session);
    return isStored;
  }

  /** Every second delete is final. */
  private async delete(): Promise<void> {
    const session = this.sessions.shift() as string;
    this.deleted.set(session, 'no answer yet');
    const acknowledge = this.models.get(session)!.beginChange(undefined);
    const headers = { 'kask-final': String(this.deleted.size % 2 === 0) };
    const reply = await this.request('DELETE', session, 204, headers);
    this.deleted.set(session, describeReply(reply));
    if (reply.status !== 202 && reply.status !== 204) return;
    acknowledge();
    this.loggedOut.push(session);
  }

  private async request(method: string, session: string, expected: number, headers = {}): Promise<Reply> {
    const at = performance.now();
    const judge = (this.models.get(session) ?? new SessionModel()).beginRead();
    const body = method === 'POST' ? Buffer.alloc(VALUE_BYTES, `${Load.writeCount} `) : undefined;
    const reply = await send(this.service.url(session), {
      method,
      headers,
      body,
      timeoutMs: CLIENT_TIMEOUT_MS,
    });
    const isRightMiss = reply.status === 404 && method !== 'POST' && judge(undefined) === 'ok';
    let failure = reply.status === expected || isRightMiss ? undefined : `${method} ${describeReply(reply)}`;
    const verdict = reply.status === 200 ? judge(parseInt(reply.body.toString())) : 'ok';
    if (verdict !== 'ok') failure = verdict === 'outdated' ? 'GET older value' : 'GET alive after its logout';
    this.samples.push({ at, durationMs: reply.durationMs, failure });
    return reply;
  }

  private anyLoggedOut(): string {
    return this.loggedOut.at(-1 - Math.floor(Math.random() * RECENT_LOGOUTS)) ?? 'absent';
  }

  private anySession(from = 0): string {
    return this.sessions[from + Math.floor(Math.random() * (this.sessions.length - from))] as string;
  }
}

/** The status with the last part of the problem type, such as `503 unavailable`. */
function describeReply({ status, body, error }: Reply): string {
  const [, type = ''] = /"type":"[^"]*\/([^"/]+)"/.exec(body.toString('latin1', 0, 200)) ?? [];
  return error ?? `${status} ${type}`;
}
