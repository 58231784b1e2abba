import { once } from 'node:events';
import { readFileSync, realpathSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { SessionModel } from '../storage/session-model.js';
import type { Datacenter, GuideMachine } from './guide-machine.js';

/** Limits the rate of requests, so that the nodes have CPU time to start. */
const PAUSE_MS = 250;
/** A busy machine can make single requests time out. A wrong answer is never repeated. */
const ATTEMPTS = 4;

const noCounts = () => ({ requests: 0, pending: 0, repeated: 0, failed: 0, wrong: 0 });

/** Users of the service of install.md, with one request at a time. A SessionModel checks each read. */
export class CheckedUsers {
  private readonly sessions: SessionModel<string>[] = [];
  private readonly agent = new Agent({ servername: 'sessions.example', keepAlive: true });
  private counts = noCounts();

  constructor(private readonly machine: GuideMachine) {}

  /** Uses a datacenter until the steps have ended. */
  async during(datacenter: Datacenter, steps: () => Promise<unknown>): Promise<void> {
    let isOver = false;
    const load = async () => {
      for (; !isOver; await sleep(PAUSE_MS)) await this.visit(datacenter);
    };
    const running = load();
    try {
      await steps();
    } finally {
      isOver = true;
      await running;
    }
  }

  /**
   * In each round, a user logs in, an earlier user changes a session or logs out, and both sessions are read.
   */
  async visit(datacenter: Datacenter, rounds = 1): Promise<void> {
    for (let round = 0; round < rounds; round++) {
      const user = this.sessions.length;
      await this.change(datacenter, user, 'logged in');
      const earlier = this.sessions.findIndex(({ value }, i) => i >= user / 2 && value !== undefined);
      await this.check(datacenter, earlier);
      await this.change(datacenter, earlier, user % 4 === 0 ? undefined : `changed in round ${user}`);
      await this.check(datacenter, earlier);
      await this.check(datacenter, user);
    }
  }

  /** Logs in new users, each with a session of 1 KiB. */
  async logIn(datacenter: Datacenter, count: number): Promise<void> {
    for (let i = 0; i < count; i++) await this.change(datacenter, this.sessions.length, 'x'.repeat(1024));
  }

  /** Reads every session that has ever existed. */
  async checkAll(datacenter: Datacenter): Promise<void> {
    for (const user of this.sessions.keys()) await this.check(datacenter, user);
  }

  /** From now on, a read that finds one of the present sessions is wrong. */
  markLoggedOut(): void {
    for (const session of this.sessions) session.set(undefined);
  }

  /** Returns the counts since the previous call. `pending` counts logouts with 202. */
  takeCounts(): ReturnType<typeof noCounts> {
    const { counts } = this;
    this.counts = noCounts();
    return counts;
  }

  private async change(datacenter: Datacenter, user: number, value: string | undefined): Promise<void> {
    const { status } = await this.send(datacenter, user, { method: value ? 'PUT' : 'DELETE', value });
    if (status === 202) this.counts.pending++;
    else if (status !== 201 && status !== 204) this.counts.failed++;
    // Even a change that has failed has to apply, because the guides promise that no request fails.
    (this.sessions[user] ??= new SessionModel()).set(value);
  }

  private async check(datacenter: Datacenter, user: number): Promise<void> {
    const judge = this.sessions[user]!.beginRead();
    const { status, body } = await this.send(datacenter, user, { method: 'GET' });
    if (status !== 200 && status !== 404) return void this.counts.failed++;
    const verdict = judge(status === 200 ? body : undefined);
    if (verdict === 'ok') return;
    this.counts.wrong++;
    process.stdout.write(`${verdict} in ${datacenter}: user ${user} of ${this.sessions.length}\n`);
  }

  private async send(
    datacenter: Datacenter,
    user: number,
    { method, value }: { method: string; value?: string },
  ): Promise<{ status: number; body?: string }> {
    const url = `https://127.0.0.1:${this.machine.server(datacenter).ports.sessions}/sessions/v1/user${user}`;
    const exchange = async () => {
      // The agent opens a new connection when the files have changed.
      const files = realpathSync(this.machine.here('/etc/shop/kask'));
      const [ca, cert, key] = ['ca.crt', 'tls.crt', 'tls.key'].map((name) =>
        readFileSync(`${files}/${name}`),
      );
      const sent = request(url, { method, agent: this.agent, ca, cert, key }).end(value);
      const [response] = (await once(sent, 'response')) as [IncomingMessage];
      return { status: response.statusCode ?? 0, body: await text(response) };
    };
    this.counts.requests++;
    for (let attempt = 1; ; attempt++) {
      const reply = await exchange().catch(() => ({ status: 0 }));
      if (![0, 503, 504].includes(reply.status) || attempt === ATTEMPTS) return reply;
      this.counts.repeated++;
    }
  }
}
