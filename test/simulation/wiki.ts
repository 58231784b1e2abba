import type { Cluster } from './model/cluster.js';
import type { Clock } from './model/clock.js';
import type { Random } from './model/random.js';
import type { Users, Verdict } from './users.js';

/**
 * One request of a page.
 *
 * - `read`: a GET. An error ends the page.
 * - `resume`: the GET of a visitor with a cookie, or of a user with "Keep me logged in". After a miss,
 *   MediaWiki deletes the session and writes it anew. RESTBagOStuff reports an error as a miss.
 * - `write`: a POST that the page needs.
 * - `draft`: a POST that a later one replaces, so that its failure does no harm.
 * - `delete`, `close`: a plain and a final DELETE. MediaWiki ignores their errors.
 */
type Action = 'read' | 'resume' | 'write' | 'draft' | 'delete' | 'close';
/**
 * The sessions of one person: on the wiki before and after the login, the same two on the login domain, and
 * two of CentralAuth.
 */
type SessionName = 'visitor' | 'user' | 'loginVisitor' | 'loginUser' | 'central' | 'loginCentral';
type Step = `${Action} ${SessionName}`;

/** What a person or a crawler does at one time. */
interface Page {
  /** The steps of each web request. A web request that fails is the last. */
  readonly webRequests: readonly (readonly Step[])[];
  /** For a user who is logged in: whether they have chosen "Keep me logged in". */
  readonly user?: 'remembered' | 'ordinary';
  readonly countsAs?: 'views' | 'edits';
  /** How often the page occurs, relative to the others of its traffic. */
  readonly weight: number;
}

/** The number of users of each of the two kinds. With so many, two pages of one user seldom overlap. */
const USERS = 2_000;
/** The time that PHP takes between two requests of a page. */
const PHP_MS = 5;
const VALUE = Buffer.alloc(4);
/** The steps that follow a `resume` which has found no session. */
const NEW_SESSION = {
  user: ['delete user', 'draft user', 'draft user', 'write user'],
  visitor: ['delete visitor', 'write visitor'],
} satisfies Record<string, Step[]>;
const CRAWLER: Step[] = ['draft visitor', 'write visitor', 'write loginVisitor'];
const LOGIN: Step[][] = [
  ['draft visitor', 'write visitor'],
  ['write loginVisitor'],
  [
    'read loginVisitor',
    'read loginCentral',
    'draft loginCentral',
    'delete loginVisitor',
    'write loginCentral',
    'draft loginUser',
    'write loginUser',
  ],
  ['read visitor', 'write visitor'],
  [
    'read visitor',
    'read central',
    'draft central',
    'delete visitor',
    'write central',
    'draft user',
    'write user',
  ],
  ['read central', 'read user', 'draft user', 'draft user'],
];

/** Returns a view, an edit, and a page that changes the session. Each web request begins with `load`. */
function createUserPages(user: Page['user'], load: Step[]): Page[] {
  return [
    { user, weight: 85, webRequests: [load], countsAs: 'views' },
    { user, weight: 5, webRequests: [load, load, load], countsAs: 'edits' },
    { user, weight: 8, webRequests: [[...load, 'write user']] },
  ];
}

function only(...steps: Step[]): Page[] {
  return [{ weight: 1, webRequests: [steps] }];
}

/**
 * The kinds of traffic. The steps are from traces of MediaWiki 1.45 with CentralAuth and a shared login
 * domain. That half of the users are remembered is a guess.
 */
export const TRAFFIC = {
  reads: only('read visitor'),
  crawlers: only(...CRAWLER),
  'plain deletes': only('delete user'),
  'final deletes': only('close user'),
  'expired cookies': only('resume visitor'),
  'wiki users': [
    ...createUserPages('ordinary', ['read central', 'read user']),
    ...createUserPages('remembered', ['resume user']),
    { weight: 4, webRequests: LOGIN },
    { weight: 24, webRequests: [CRAWLER] },
  ],
} satisfies Record<string, Page[]>;

export type Traffic = keyof typeof TRAFFIC;

interface WikiOptions {
  readonly clock: Clock;
  readonly cluster: Cluster;
  /** Sends the requests, so that they follow the users of the datacenter to another site. */
  readonly users: Users;
  readonly onPage: (page: { kind: 'views' | 'edits'; sentAt: number; isServed: boolean }) => void;
}

/**
 * MediaWiki with its own client, RESTBagOStuff, in one datacenter. Unlike Users, it reacts to errors: a
 * rejected read can cause a delete and three writes, so an overload can sustain itself. It judges only
 * whether requests are answered, and leaves the values to Users.
 */
export class Wiki {
  /** The users whose sessions have been put on the nodes. */
  private readonly known = new Set<string>();
  private visitors = 0;

  constructor(
    private readonly datacenter: string,
    private readonly options: WikiOptions,
  ) {}

  /**
   * Starts pages at random times (a Poisson process), however long the answers take. `perSecond` is the rate
   * of their requests while nothing fails. Returns a function that stops new pages.
   */
  start(traffic: Traffic, perSecond: number, random: Random): () => void {
    const { clock } = this.options;
    const pages = TRAFFIC[traffic].flatMap((page) => Array<Page>(page.weight).fill(page));
    const steps = pages.flatMap(({ webRequests }) => webRequests.flat());
    const misses = steps.filter((step) => step === 'resume visitor').length;
    const requestsPerPage = (steps.length + misses * NEW_SESSION.visitor.length) / pages.length;
    const meanMs = (1_000 * requestsPerPage) / perSecond;
    const next = (): void => {
      const page = random.pick(pages);
      this.load(page, this.choosePerson(page, random));
      timer = clock.after(-Math.log(1 - random.next()) * meanMs, clock.world, next);
    };
    let timer = clock.after(0, clock.world, next);
    return () => timer.clear();
  }

  /** Returns the prefix of the keys of a random user, or of a new visitor. */
  private choosePerson({ user }: Page, random: Random): string {
    if (!user) return `${this.datacenter}:new:${++this.visitors}`;
    const person = `${this.datacenter}:${user}:${Math.floor(random.between(0, USERS))}`;
    if (!this.known.has(person))
      for (const key of [`${person}:central`, `${person}:user`]) this.options.cluster.preload(key, VALUE);
    this.known.add(person);
    return person;
  }

  /** Sends the requests of a page in turn. It is served if all its reads and needed writes are answered. */
  private load(page: Page, person: string): void {
    const { clock, onPage } = this.options;
    const sentAt = clock.now;
    const webRequests = [...page.webRequests];
    const steps: Step[] = [];
    let isServed = true;
    const next = (): void => {
      if (steps.length === 0 && isServed) steps.push(...(webRequests.shift() ?? []));
      const step = steps.shift();
      if (!step) return page.countsAs && onPage({ kind: page.countsAs, sentAt, isServed });
      const [action, session] = step.split(' ') as [Action, SessionName];
      this.send(action, `${person}:${session}`, (outcome) => {
        if (outcome === 'failed' && ['read', 'resume', 'write'].includes(action)) isServed = false;
        if (outcome === 'failed' && action === 'read') steps.length = 0;
        if (outcome !== 'ok' && action === 'resume')
          steps.unshift(...NEW_SESSION[page.user ? 'user' : 'visitor']);
        clock.after(PHP_MS, clock.world, next);
      });
    };
    next();
  }

  private send(action: Action, key: string, done: (outcome: Verdict | 'miss') => void): void {
    const { users } = this.options;
    if (action === 'write' || action === 'draft')
      return users.send({ operation: 'write', onEnd: done }, (service) =>
        service.set(key, VALUE).then(() => 'ok'),
      );
    if (action === 'delete' || action === 'close')
      return users.sendLogout(
        { key, isFinal: action === 'close' },
        (service, { isFinal }) => service.delete(key, isFinal),
        done,
      );
    let isMiss = false;
    users.send(
      { operation: 'read', onEnd: (verdict) => done(isMiss ? 'miss' : verdict) },
      async (service) => {
        isMiss = !(await service.get(key));
        return 'ok';
      },
    );
  }
}
