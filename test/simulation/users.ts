import type { Cluster } from './model/cluster.js';
import type { Surroundings } from './model/node.js';
import type { Service } from './service.js';
import type { Site } from './site.js';

const RECENT_LOGOUTS = 60;
/** Timestamps do not order writes that arrive closer together. */
const CLOCK_RESOLUTION_MS = 3;

/** `failed` includes a client's timeout. `alive` is a session after its logout, and `undone` one after a final logout with 204. */
export type Outcome = 'ok' | 'failed' | 'absent' | 'outdated' | 'alive' | 'undone';

export interface Answer {
  readonly operation: 'read' | 'write' | 'logout';
  readonly outcome: Outcome;
  readonly site: Site;
  readonly sentAt: number;
}

export interface UsersOptions extends Surroundings {
  readonly cluster: Cluster;
  readonly sites: readonly Site[];
  readonly sessions: number;
  readonly perSecond: number;
  readonly clientTimeoutMs: number;
  readonly onAnswer: (answer: Answer) => void;
}

interface Session {
  readonly key: string;
  /** Values are numbers that increase with each write. This is the last one that was acknowledged. */
  version: number;
  /** Whether a write is on its way to a process. Once it has arrived, a further write or logout may overlap it, and has to win. */
  isBusy: boolean;
  logout?: 'sent' | 'acknowledged' | 'final';
}

/** The clients of one datacenter. Each answer is checked against what was acknowledged before its request began. */
export class Users {
  /** Set by faults: the sites to which the users were sent, the present one last, and additional requests a second. */
  readonly detours: Site[] = [];
  surgePerSecond = 0;
  private readonly sessions: Session[] = [];
  private readonly loggedOut: Session[] = [];
  private counter = 0;

  constructor(
    private readonly home: Site,
    private readonly options: UsersOptions,
  ) {
    while (this.sessions.length < options.sessions) {
      const session = { ...this.newSession(), version: this.counter };
      const cell = { value: encode(session.version), timestamp: 0 };
      for (const node of options.cluster.replicasOf(session.key).flat()) node.store(session.key, cell);
      this.sessions.push(session);
    }
  }

  /** Starts requests at random times, however long the answers take. */
  start(): void {
    const { clock, random, perSecond } = this.options;
    const rate = perSecond + this.surgePerSecond;
    clock.after(rate > 0 ? random.between(0, 2_000 / rate) : 1_000, clock.world, () => {
      if (rate > 0) this.sendNext();
      this.start();
    });
  }

  /** The mix of `test/faults/load.ts`. Every request draws the same two numbers, so that all services get the same requests. */
  private sendNext(): void {
    const { random, sites } = this.options;
    const [kind, which] = [random.next(), random.next()];
    const session = this.sessions[Math.floor(which * this.sessions.length)]!;
    const ended = this.loggedOut.at(-1 - Math.floor(which * Math.min(this.loggedOut.length, RECENT_LOGOUTS)));
    if (kind < 0.02 || (kind < 0.07 && !ended)) this.read(this.newSession(), 'get');
    else if (kind < 0.06) this.read(ended!, 'get');
    else if (kind < 0.07) this.useOldCookie(ended!, sites[this.counter++ % sites.length]!);
    else if (kind < 0.75) this.read(session, 'get');
    else if (kind < 0.8) this.read(session, 'renew');
    else if (kind < 0.82) this.write(this.sessions[this.sessions.push(this.newSession()) - 1]!);
    else if (kind < 0.99) this.write(session);
    else this.logOut(session);
  }

  private newSession(): Session {
    return { key: `${this.home.datacenter}:${++this.counter}`, version: 0, isBusy: false };
  }

  private read(session: Session, method: 'get' | 'renew', site?: Site): void {
    const { key, version, logout } = session;
    this.send({ operation: 'read', site }, async (service) => {
      const value = await service[method](key);
      if (!value) return version > 0 && !session.logout ? 'absent' : 'ok';
      if (logout === 'final') return 'undone';
      if (logout === 'acknowledged') return 'alive';
      return value.readUInt32BE() < version ? 'outdated' : 'ok';
    });
  }

  private write(session: Session): void {
    const version = ++this.counter;
    if (session.isBusy) return this.read(session, 'get');
    session.isBusy = true;
    let hasArrived = false;
    const onEnd = (outcome: Outcome): void => {
      if (!hasArrived) session.isBusy = false;
      if (outcome === 'ok') session.version = Math.max(session.version, version);
    };
    this.send({ operation: 'write', onEnd }, (service) => {
      const { clock } = this.options;
      hasArrived = true;
      clock.after(CLOCK_RESOLUTION_MS, clock.world, () => (session.isBusy = false));
      return service.set(session.key, encode(version)).then(() => 'ok');
    });
  }

  /** Every second logout is final. */
  private logOut(session: Session): void {
    const isFinal = this.loggedOut.push(session) % 2 === 0;
    this.sessions.splice(this.sessions.indexOf(session), 1);
    session.logout = 'sent';
    this.send({ operation: 'logout' }, async (service) => {
      const overlapsWrite = session.isBusy;
      const isEverywhere = await service.delete(session.key, isFinal);
      if (isEverywhere && isFinal && service.closesKeys) session.logout = 'final';
      else if (!overlapsWrite) session.logout = 'acknowledged';
      return 'ok';
    });
  }

  /** After a final logout with 204, a slow page writes the session again, and any datacenter is asked for it. */
  private useOldCookie(session: Session, site: Site): void {
    if (session.logout !== 'final') return this.read(session, 'get');
    if (this.counter % 3 === 0) this.write(session);
    else this.read(session, 'get', site.pods.length > 0 ? site : undefined);
  }

  private send(
    request: { operation: Answer['operation']; site?: Site; onEnd?: (outcome: Outcome) => void },
    call: (service: Service) => Promise<Outcome>,
  ): void {
    const { clock, clientTimeoutMs, onAnswer } = this.options;
    const { operation, site = this.detours.at(-1) ?? this.home, onEnd } = request;
    const sentAt = clock.now;
    if (this.surgePerSecond > 0) site.markUnhealthy()();
    const end = (outcome: Outcome): void => {
      if (!timeout.run) return;
      timeout.clear();
      onEnd?.(outcome);
      onAnswer({ operation, outcome, site, sentAt });
    };
    const timeout = clock.after(clientTimeoutMs, clock.world, () => end('failed'));
    const { actor, service } = site.nextPod() ?? {};
    if (!actor || !service) return end('failed');
    // A paused process does not see a request whose client has given up.
    clock.after(
      0,
      actor,
      () => void (timeout.run && call(service).then(end, () => end('failed'))),
    ).isMessage = true;
  }
}

function encode(version: number): Buffer {
  const value = Buffer.allocUnsafe(4);
  value.writeUInt32BE(version);
  return value;
}
