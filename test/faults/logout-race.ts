import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../harness/poll.js';
import type { KaskProcess } from '../harness/service/kask.js';
import { send } from '../harness/http/send.js';
import { type Datacenter, DATACENTERS } from './load.js';

const USERS = 3;
/** One of this many sessions is not logged out. Odd, so that it meets every variant. */
const KEPT_ONE_IN = 5;
const PAGES_AFTER_LOGOUT = 3;
const MAX_RACE_PAUSE_MS = 30;
/** Leaves CPU time to nodes that start. */
const USER_PAUSE_MS = 200;

/** Combinations of the header and the datacenters of login, logout and pages. */
export const VARIANTS = 16;

export interface RacedSession {
  readonly key: string;
  /** Whether the logout has `Kask-Final: true`. */
  readonly isFinal: boolean;
  readonly loginIn: Datacenter;
  readonly pagesIn: Datacenter;
  /** Undefined if the session has to be kept. */
  readonly logoutIn: Datacenter | undefined;
  logout?: '204' | '202' | 'failed';
  /** Whether the datacenter of the logout did not have the session yet. */
  isUnseen: boolean;
  /** Datacenters in which every read from now on has to get 404. */
  absentIn: readonly Datacenter[];
  cameBack: boolean;
  /** Writes that started after the logout and were acknowledged. */
  writesAfterLogout: number;
}

/**
 * Users who log in and out, while other pages of their sessions read, write and renew them. SessionModel does
 * not apply: wrong clocks reorder the writes, and a 202 ends a session in only one datacenter.
 */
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
        await eventually(async () => expect(await this.exists(session, datacenter)).toBe(true));
    }
    return sessions;
  }

  /**
   * Logs a session out while pages write and renew it. A slow page reads it before the logout and writes it
   * afterwards.
   */
  async race(session: RacedSession): Promise<void> {
    const { pagesIn } = session;
    const isFoundBySlowPage = await this.exists(session, pagesIn);
    const logout = this.logOut(session);
    await Promise.all([
      repeatBeyond(logout, () => this.page(session)),
      repeatBeyond(logout, () => this.request(session, anyOf(DATACENTERS), { method: 'PATCH' })),
    ]);
    if (isFoundBySlowPage) await this.write(session, pagesIn);
    for (const datacenter of session.absentIn) await this.exists(session, datacenter);
    this.sessions.push(session);
  }

  /** Call this when no delete is pending: a 202 then promises as much as a 204. */
  async checkLogouts(): Promise<void> {
    for (const session of this.sessions.filter(({ absentIn }) => absentIn.length > 0)) {
      session.absentIn = DATACENTERS;
      for (const datacenter of DATACENTERS) await this.exists(session, datacenter);
    }
  }

  /** Call this when all replicas agree. The values depend on the clocks. */
  async checkKeptSessions(): Promise<void> {
    for (const session of this.sessions.filter(({ logoutIn }) => logoutIn === undefined))
      for (const datacenter of DATACENTERS)
        if (!(await this.exists(session, datacenter)))
          this.violations.push(`${session.key} is absent in ${datacenter}`);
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
      isFinal: number % 2 === 0,
      pagesIn: datacenterBy(1),
      logoutIn: number % KEPT_ONE_IN === 0 ? undefined : datacenterBy(2),
      loginIn: datacenterBy(3),
      absentIn: [],
      cameBack: false,
      isUnseen: false,
      writesAfterLogout: 0,
    };
  }

  private async logOut(session: RacedSession): Promise<void> {
    const { logoutIn } = session;
    if (logoutIn === undefined) return;
    session.isUnseen = !(await this.exists(session, logoutIn));
    await sleep(Math.random() * MAX_RACE_PAUSE_MS);
    const headers = session.isFinal ? { 'kask-final': 'true' } : undefined;
    const status = await this.request(session, logoutIn, { method: 'DELETE', headers });
    if (status === 204) [session.logout, session.absentIn] = ['204', DATACENTERS];
    else if (status === 202) [session.logout, session.absentIn] = ['202', [logoutIn]];
    else session.logout = 'failed';
    await Promise.all(session.absentIn.map((datacenter) => this.exists(session, datacenter)));
  }

  private async page(session: RacedSession): Promise<void> {
    if (await this.exists(session, session.pagesIn)) await this.write(session, session.pagesIn);
  }

  private async write(session: RacedSession, datacenter: Datacenter): Promise<number> {
    const isAfterLogout = session.absentIn.length > 0;
    const status = await this.request(session, datacenter, { method: anyOf(['PUT', 'POST']), body: 'Ada' });
    if (status === 201 && isAfterLogout) session.writesAfterLogout++;
    return status;
  }

  /** Repeats the read until the storage answers, and records a session that came back. */
  private async exists(session: RacedSession, datacenter: Datacenter): Promise<boolean> {
    const mustBeAbsent = session.absentIn.includes(datacenter);
    const { status } = await eventually(async () => {
      const reply = await send(anyOf(this.processes[datacenter]).url(session.key));
      expect([200, 404]).toContain(reply.status);
      return reply;
    });
    if (status === 200 && mustBeAbsent) session.cameBack = true;
    return status === 200;
  }

  private async request({ key }: RacedSession, datacenter: Datacenter, init: RequestInit): Promise<number> {
    const { status, error } = await send(anyOf(this.processes[datacenter]).url(key), init);
    if (![201, 202, 204, 404, 503, 504].includes(status))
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
