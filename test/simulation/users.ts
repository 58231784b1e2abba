import { type ReadVerdict, SessionModel } from '../harness/storage/session-model.js';
import type { Cluster } from './model/cluster.js';
import type { Surroundings } from './model/node.js';
import type { Service } from './service.js';
import type { Pod, Site } from './site.js';

/** How many of the most recently ended sessions the users still ask for. */
const RECENT_LOGOUTS = 60;
/**
 * The shortest interval between two writes of a session. Timestamps do not order writes that arrive closer
 * together, so the users could not know which value to expect.
 */
export const CLOCK_RESOLUTION_MS = 3;

/** The judgement of one answer. `failed` is an error, or no answer before the client's timeout. */
export type Verdict = ReadVerdict | 'failed';

export interface Answer {
  readonly operation: 'read' | 'write' | 'logout';
  readonly verdict: Verdict;
  readonly site: Site;
  readonly sentAt: number;
}

export interface UsersOptions extends Surroundings {
  readonly cluster: Cluster;
  readonly sites: readonly Site[];
  readonly sessions: number;
  readonly perSecond: number;
  readonly clientTimeoutMs: number;
  readonly deletesTwice?: boolean;
  readonly onAnswer: (answer: Answer) => void;
  /** Called when a process receives a delete. Its result is called if the process confirms the delete. */
  readonly onDelete: (logout: Logout, pod: Pod) => () => void;
}

export interface Logout {
  readonly key: string;
  readonly isFinal: boolean;
}

interface Request {
  readonly operation: Answer['operation'];
  /** The default is the site that serves these users at the moment. */
  readonly site?: Site;
  readonly logout?: Logout;
  readonly onEnd?: (verdict: Verdict) => void;
}

interface Session {
  readonly key: string;
  /** Each write has a new number as its value. */
  readonly model: SessionModel<number>;
  /**
   * Whether a write is on its way to a process. Once it has arrived, a further write or logout may overlap
   * it, and has to win.
   */
  isBusy: boolean;
}

/** The clients of one datacenter. A SessionModel checks each read. */
export class Users {
  /** The sites to which faults have sent these users. The last site gets the requests. */
  readonly detours: Site[] = [];
  /** The additional requests a second during a surge. */
  surgePerSecond = 0;
  /** The number of floods that the wiki of these users is sending. */
  floods = 0;
  private readonly sessions: Session[] = [];
  private readonly loggedOut: Session[] = [];
  private counter = 0;
  private finalLogouts = 0;

  constructor(
    private readonly home: Site,
    private readonly options: UsersOptions,
  ) {
    while (this.sessions.length < options.sessions) {
      const session = this.newSession();
      session.model.set(this.counter);
      options.cluster.preload(session.key, encode(this.counter));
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

  /**
   * Sends one request from the same mix as `test/faults/load.ts`. Each call draws exactly two random numbers,
   * so that all services get the same requests.
   */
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
    return { key: `${this.home.datacenter}:${++this.counter}`, model: new SessionModel(), isBusy: false };
  }

  private read(session: Session, method: 'get' | 'renew', site?: Site): void {
    const judge = session.model.beginRead();
    this.send({ operation: 'read', site }, async (service) =>
      judge((await service[method](session.key))?.readUInt32BE()),
    );
  }

  private write(session: Session): void {
    const version = ++this.counter;
    if (session.isBusy) return this.read(session, 'get');
    session.isBusy = true;
    const acknowledge = session.model.beginChange(version);
    let hasArrived = false;
    const onEnd = (verdict: Verdict): void => {
      if (!hasArrived) session.isBusy = false;
      if (verdict === 'ok') acknowledge();
    };
    this.send({ operation: 'write', onEnd }, (service) => {
      const { clock } = this.options;
      hasArrived = true;
      clock.after(CLOCK_RESOLUTION_MS, clock.world, () => (session.isBusy = false));
      return service.set(session.key, encode(version)).then(() => 'ok');
    });
  }

  /** Deletes a session. Every second logout is final. */
  private logOut(session: Session): void {
    const isFinal = this.loggedOut.push(session) % 2 === 0;
    this.sessions.splice(this.sessions.indexOf(session), 1);
    const acknowledge = session.model.beginChange(undefined);
    this.sendLogout({ key: session.key, isFinal }, async (service, logout) => {
      const overlapsWrite = session.isBusy;
      const isEverywhere = await service.delete(logout.key, logout.isFinal);
      if (isEverywhere && logout.isFinal && service.closesKeys) session.model.isClosed = true;
      else if (!overlapsWrite) acknowledge();
    });
  }

  /**
   * Tries to undo a final logout that got 204: writes the session again, as a slow page would, or reads it at
   * the given site.
   */
  private useOldCookie(session: Session, site: Site): void {
    if (!session.model.isClosed) return this.read(session, 'get');
    if (this.counter % 3 === 0) this.write(session);
    else this.read(session, 'get', site.pods.length > 0 ? site : undefined);
  }

  /**
   * Runs `call` for each DELETE of a logout. With `deletesTwice`, a plain DELETE follows every second final
   * one, as in MediaWiki, and any other DELETE is repeated once if it fails.
   */
  sendLogout(
    first: Logout,
    call: (service: Service, logout: Logout) => Promise<unknown>,
    done?: Request['onEnd'],
  ): void {
    const send = (logout: Logout, onEnd: Request['onEnd']): void =>
      this.send({ operation: 'logout', logout, onEnd }, (service) => call(service, logout).then(() => 'ok'));
    if (!this.options.deletesTwice) return send(first, done);
    if (first.isFinal && this.finalLogouts++ % 2 === 0)
      return send(first, () => send({ ...first, isFinal: false }, done));
    send(first, (verdict) => (verdict === 'failed' ? send(first, done) : done?.(verdict)));
  }

  /** Runs `call` in the next process of the site. A rejection or a timeout gives the verdict `failed`. */
  send(request: Request, call: (service: Service) => Promise<Verdict>): void {
    const { clock, clientTimeoutMs, onAnswer, onDelete } = this.options;
    const { operation, site = this.detours.at(-1) ?? this.home, logout, onEnd } = request;
    const sentAt = clock.now;
    if (this.surgePerSecond > 0 || this.floods > 0) site.markUnhealthy()();
    const end = (verdict: Verdict): void => {
      if (!timeout.run) return;
      timeout.clear();
      onEnd?.(verdict);
      onAnswer({ operation, verdict, site, sentAt });
    };
    const timeout = clock.after(clientTimeoutMs, clock.world, () => end('failed'));
    const pod = site.nextPod();
    const service = pod?.service;
    if (!pod || !service) return end('failed');
    // A paused process does not see a request whose client has given up.
    clock.after(0, pod.actor, () => {
      if (!timeout.run) return;
      const onConfirmed = logout && onDelete(logout, pod);
      const onResult = (verdict: Verdict) => (onConfirmed?.(), end(verdict));
      call(service).then(onResult, () => end('failed'));
    }).isMessage = true;
  }
}

function encode(version: number): Buffer {
  const value = Buffer.allocUnsafe(4);
  value.writeUInt32BE(version);
  return value;
}
