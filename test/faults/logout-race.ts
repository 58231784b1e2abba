import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../harness/cassandra/poll.js';
import type { KaskProcess } from '../harness/kask.js';
import { send } from '../harness/send.js';
import { type Datacenter, DATACENTERS } from './load.js';

const USERS = 3;
/** One of this many sessions is not logged out. Odd, so that it meets every variant. */
const KEPT_ONE_IN = 5;
const PAGES_AFTER_LOGOUT = 3;
const MAX_RACE_PAUSE_MS = 30;
/** Leaves CPU time to nodes that start. */
const USER_PAUSE_MS = 200;
const STORAGE_FAILURES = [503, 504];

/** Combinations of the header and the datacenters of login, logout and pages. */
export const VARIANTS = 16;

export interface RacedSession {
  readonly key: string;
  /** Whether writes after the first one have `If-Match: *`. */
  readonly hasHeader: boolean;
  readonly loginIn: Datacenter;
  readonly pagesIn: Datacenter;
  /** Undefined if the session has to be kept. */
  readonly logoutIn: Datacenter | undefined;
  /** A 202 is `unseen` if that datacenter did not have the session yet. Like a failure, it promises nothing. */
  logout?: '204' | '202' | 'unseen' | 'failed';
  /** Datacenters in which every read from now on has to get 404. */
  absentIn: readonly Datacenter[];
  cameBack: boolean;
  /** Each write has the next number as its value. */
  writes: number;
  lastAcknowledged: number;
  /** A write that failed may still be applied. */
  hasFailedWrite: boolean;
  /** Writes that started after the logout and were acknowledged: the other datacenter did not have the delete yet. */
  writesAfterLogout: number;
}

/** Users who log in and out, while other pages of their sessions read, write and renew them. */
export class LogoutRace {
  /** Sessions whose race has ended. */
  readonly sessions: RacedSession[] = [];
  readonly violations: string[] = [];
  private users: Promise<unknown>[] = [];
  private isStopped = false;
  private logins = 0;

  constructor(private readonly processes: Record<Datacenter, readonly KaskProcess[]>) {}

  start(): void {
    this.users = Array.from({ length: USERS }, () =>
      this.runUser().catch((error: unknown) => this.violations.push(String(error))),
    );
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await Promise.all(this.users);
  }

  /** Creates up to so many sessions of consecutive variants, and resolves when both datacenters have them. */
  async logInEverywhere(count: number): Promise<RacedSession[]> {
    const sessions: RacedSession[] = [];
    for (const session of Array.from({ length: count }, () => this.nextSession())) {
      if ((await this.write(session, session.loginIn)) !== 201) continue;
      sessions.push(session);
      for (const datacenter of DATACENTERS)
        await eventually(async () => expect(await this.read(session, datacenter)).toBeDefined());
    }
    return sessions;
  }

  /** Logs a session out while pages write and renew it. A slow page reads it before the logout and writes it afterwards. */
  async race(session: RacedSession): Promise<void> {
    const { pagesIn } = session;
    const isFoundBySlowPage = (await this.read(session, pagesIn)) !== undefined;
    const logout = this.logOut(session);
    await Promise.all([
      repeatBeyond(logout, () => this.page(session)),
      repeatBeyond(logout, () => this.request(session, anyOf(DATACENTERS), { method: 'PATCH' })),
    ]);
    if (isFoundBySlowPage) await this.write(session, pagesIn);
    for (const datacenter of session.absentIn) await this.read(session, datacenter);
    this.sessions.push(session);
  }

  /** Call this when no delete is pending: a 202 then promises as much as a 204. */
  async checkLogouts(): Promise<void> {
    for (const session of this.sessions.filter(({ absentIn }) => absentIn.length > 0)) {
      session.absentIn = DATACENTERS;
      for (const datacenter of DATACENTERS) await this.read(session, datacenter);
    }
  }

  /** Call this when all replicas agree. The values of plain writes depend on the clocks. */
  async checkKeptSessions(): Promise<void> {
    for (const session of this.sessions.filter(({ logoutIn }) => logoutIn === undefined))
      for (const datacenter of DATACENTERS) {
        const { key, hasHeader, hasFailedWrite, lastAcknowledged } = session;
        const value = await this.read(session, datacenter);
        if (value === undefined || (hasHeader && !hasFailedWrite && value !== lastAcknowledged))
          this.violations.push(`${key} is ${value ?? 'absent'} in ${datacenter}, not ${lastAcknowledged}`);
      }
  }

  private async runUser(): Promise<void> {
    while (!this.isStopped) {
      const session = this.nextSession();
      if ((await this.write(session, session.loginIn)) === 201) await this.race(session);
      await sleep(USER_PAUSE_MS);
    }
  }

  private nextSession(): RacedSession {
    const number = this.logins++;
    const datacenterBy = (bit: number) => DATACENTERS[(number >> bit) & 1] as Datacenter;
    return {
      key: `logout:${number}`,
      hasHeader: number % 2 === 0,
      pagesIn: datacenterBy(1),
      logoutIn: number % KEPT_ONE_IN === 0 ? undefined : datacenterBy(2),
      loginIn: datacenterBy(3),
      absentIn: [],
      cameBack: false,
      writes: 0,
      lastAcknowledged: 0,
      hasFailedWrite: false,
      writesAfterLogout: 0,
    };
  }

  private async logOut(session: RacedSession): Promise<void> {
    const { logoutIn } = session;
    if (logoutIn === undefined) return;
    const isFound = (await this.read(session, logoutIn)) !== undefined;
    await sleep(Math.random() * MAX_RACE_PAUSE_MS);
    const status = await this.request(session, logoutIn, { method: 'DELETE' });
    if (status === 204) [session.logout, session.absentIn] = ['204', DATACENTERS];
    else if (status === 202 && isFound) [session.logout, session.absentIn] = ['202', [logoutIn]];
    else session.logout = status === 202 ? 'unseen' : 'failed';
    await Promise.all(session.absentIn.map((datacenter) => this.read(session, datacenter)));
  }

  private async page(session: RacedSession): Promise<void> {
    if ((await this.read(session, session.pagesIn)) === undefined) return;
    const status = await this.write(session, session.pagesIn);
    if (status === 412 && session.logoutIn === undefined)
      this.violations.push(`${session.key} exists, and a write got 412`);
  }

  private async write(session: RacedSession, datacenter: Datacenter): Promise<number> {
    const isAfterLogout = session.absentIn.length > 0;
    const isConditional = session.hasHeader && session.lastAcknowledged > 0;
    const value = ++session.writes;
    const status = await this.request(session, datacenter, {
      method: anyOf(['PUT', 'POST']),
      headers: isConditional ? { 'if-match': '*' } : {},
      // Of two values with the same timestamp, Cassandra keeps the greater one. That must not be what lets the later write win.
      body: `${Math.random()} ${value}`,
    });
    if (status === 201) session.lastAcknowledged = value;
    if (status === 201 && isAfterLogout) session.writesAfterLogout++;
    if (STORAGE_FAILURES.includes(status)) session.hasFailedWrite = true;
    return status;
  }

  /** Repeats the read until the storage answers, and records a session that came back. */
  private async read(session: RacedSession, datacenter: Datacenter): Promise<number | undefined> {
    const mustBeAbsent = session.absentIn.includes(datacenter);
    const { status, body } = await eventually(async () => {
      const reply = await send(anyOf(this.processes[datacenter]).url(session.key));
      expect([200, 404]).toContain(reply.status);
      return reply;
    });
    if (status === 404) return undefined;
    if (mustBeAbsent) session.cameBack = true;
    return Number(body.toString().split(' ')[1]);
  }

  private async request({ key }: RacedSession, datacenter: Datacenter, init: RequestInit): Promise<number> {
    const { status, error } = await send(anyOf(this.processes[datacenter]).url(key), init);
    if (![201, 202, 204, 404, 412, ...STORAGE_FAILURES].includes(status))
      this.violations.push(`${init.method} of ${key} got ${error ?? status}`);
    return status;
  }
}

/** Repeats a request until the logout has ended, and then some more times. */
async function repeatBeyond(logout: Promise<void>, request: () => Promise<unknown>): Promise<void> {
  let step = 0;
  const repeat = async () => {
    for (let left = PAGES_AFTER_LOGOUT; left > 0; left -= step) {
      await request();
      await sleep(Math.random() * MAX_RACE_PAUSE_MS);
    }
  };
  await Promise.all([logout.finally(() => (step = 1)), repeat()]);
}

function anyOf<T>(items: readonly T[]): T {
  return items[Math.floor(Math.random() * items.length)] as T;
}
