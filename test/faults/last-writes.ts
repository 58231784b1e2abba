import { types } from 'cassandra-driver';
import { eventually } from '../harness/poll.js';
import { type Reply, send } from '../harness/http/send.js';
import { type Datacenter, DATACENTERS } from './load.js';
import type { Testbed } from './testbed.js';

const SESSIONS_PER_CASE = 20;
/** Other TTLs are whole hours, so that the remaining TTL shows which write has set it. */
const HOUR = 3_600;
/** Ends during the partition. */
const SHORT_TTL = 10;
/** The write of the Go service. Its driver also sets the timestamp in the client. */
const INSERT = 'INSERT INTO sessions."values" (key, value) VALUES (?, ?) USING TTL ?';

interface Session {
  readonly key: string;
  writes: number;
  /** As of the last write. */
  value?: string;
  ttlSeconds: number;
}

/** The requests for a session, by the state of the network between the datacenters. */
type Case = Partial<Record<'parted' | 'healed', (session: Session) => Promise<void>>>;

/**
 * Writes sessions on both sides of a partition. With right clocks, the last write sets the value and the
 * expiry everywhere. SessionModel does not apply, because it has no expiry.
 */
export class LastWrites {
  private readonly cases: Record<string, Case> = {
    'twice-then-once': {
      parted: (session) => this.writeIn(session, ['eqiad', 'eqiad', 'codfw']),
    },
    'longer-ttl': {
      parted: async (session) => {
        await this.writeIn(session, ['eqiad', 'eqiad'], SHORT_TTL);
        await this.writeIn(session, ['codfw'], HOUR);
      },
    },
    'shorter-ttl': {
      parted: async (session) => {
        await this.writeIn(session, ['eqiad', 'eqiad']);
        await this.writeIn(session, ['codfw'], SHORT_TTL);
      },
    },
    'before-the-hints': {
      parted: (session) => this.writeIn(session, ['eqiad', 'eqiad']),
      healed: (session) => this.writeIn(session, ['codfw']),
    },
    'go-then-kask': {
      parted: async (session) => {
        await this.writeAsGoService(session);
        await this.writeIn(session, Array<Datacenter>(20).fill('codfw'));
      },
    },
    'older-value-renewed': {
      parted: async (session) => {
        await this.writeIn(session, ['eqiad']);
        await this.untilAnswered([204], 'codfw', session, { method: 'PATCH' });
      },
    },
  };

  private readonly sessions = Object.entries(this.cases).flatMap(([name, requests]) =>
    Array.from({ length: SESSIONS_PER_CASE }, (_, i): Session & Case => {
      return { key: `${name}:${i}`, writes: 0, ttlSeconds: 0, ...requests };
    }),
  );

  constructor(private readonly testbed: Testbed) {}

  /** Resolves when every replica has the sessions. */
  async create(): Promise<void> {
    for (const session of this.sessions) await this.writeIn(session, ['eqiad']);
    await this.testbed.repairReplicas(this.sessions);
  }

  async write(state: keyof Case): Promise<void> {
    for (const session of this.sessions) await session[state]?.(session);
  }

  /** Call this when all nodes see each other again. */
  async check(): Promise<void> {
    await this.testbed.repairReplicas(this.sessions);
    const expected = this.sessions.map(({ key, value, ttlSeconds }) =>
      ttlSeconds === SHORT_TTL ? { key } : { key, value, ttlHours: ttlSeconds / HOUR },
    );
    for (const datacenter of DATACENTERS) {
      const found = [];
      for (const session of this.sessions) found.push(await this.read(session, datacenter));
      expect({ [datacenter]: found }).toEqual({ [datacenter]: expected });
      process.stdout.write(`${datacenter}: ${found.length} sessions are as their last write left them\n`);
    }
  }

  private async writeIn(session: Session, datacenters: Datacenter[], ttlSeconds?: number): Promise<void> {
    for (const datacenter of datacenters) {
      const body = nextValue(session, ttlSeconds);
      const headers = { 'kask-ttl': String(session.ttlSeconds) };
      await this.untilAnswered([201], datacenter, session, { method: 'PUT', body, headers });
    }
  }

  private async writeAsGoService(session: Session): Promise<void> {
    const values = [session.key, Buffer.from(nextValue(session)), session.ttlSeconds];
    const options = { prepare: true, consistency: types.consistencies.localQuorum };
    await this.testbed.withClient((client) => client.execute(INSERT, values, options));
  }

  private async read(session: Session, datacenter: Datacenter): Promise<object> {
    const { key } = session;
    const { status, body, headers } = await this.untilAnswered([200, 404], datacenter, session);
    if (status === 404) return { key };
    return { key, value: body.toString(), ttlHours: Math.round(Number(headers.get('kask-ttl')) / HOUR) };
  }

  /**
   * Repeats a request that fails, because only an acknowledged write has to win. The load checks that
   * requests do not fail.
   */
  private untilAnswered(
    statuses: number[],
    datacenter: Datacenter,
    { key }: Session,
    init?: RequestInit,
  ): Promise<Reply> {
    return eventually(async () => {
      const reply = await send(this.testbed.services[datacenter].url(key), init);
      expect(statuses).toContain(reply.status);
      return reply;
    }, 60_000);
  }
}

/**
 * Records the next write and returns its value. Of two writes with the same timestamp, Cassandra prefers the
 * later expiry and the greater value. Both decrease here, so that only the timestamp lets the later write
 * win.
 */
function nextValue(session: Session, ttlSeconds?: number): string {
  const countdown = 99 - session.writes++;
  session.ttlSeconds = ttlSeconds ?? countdown * HOUR;
  return (session.value = String(countdown));
}
