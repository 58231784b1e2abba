import { type DeleteResults, Deletes } from './deletes.js';
import { CAPACITY, describeFault, type Fault, FAULTS } from './faults.js';
import { Clock } from './model/clock.js';
import { Cluster } from './model/cluster.js';
import { Network } from './model/network.js';
import type { Surroundings } from './model/node.js';
import { Random } from './model/random.js';
import { Recovery, type Served } from './recovery.js';
import type { Schedule } from './schedule.js';
import type { ServiceClass } from './service.js';
import { type Pod, Site } from './site.js';
import { type Answer, type Logout, type Verdict, Users } from './users.js';
import { Wiki } from './wiki.js';

/** When the users send their first requests. The processes need the time before to start and become ready. */
const FIRST_REQUEST_MS = 3_000;
/** The latency from which a request counts as slow: one round trip to another datacenter. */
export const SLOW_MS = 30;
/**
 * How long the service may take to recover after its local nodes and processes are healthy again. A read or
 * write that fails later breaks rule 1 of docs/change/simulation.md.
 */
const GRACE_MS = 5_000;
/**
 * How long the load continues after the last fault. Between these bounds, the run ends as soon as all hints
 * have arrived, all processes are back to normal, and requests have stopped failing.
 */
const AFTERMATH_MS = { min: 20_000, max: 3_600_000 };

/**
 * The numbers of reads and writes, by verdict. Logouts count only in `failedLogouts`, because the plain
 * client cannot log out while any datacenter is down.
 */
export type Counts = Record<Exclude<Verdict, 'ok'> | 'requests' | 'slow' | 'failedLogouts', number>;

export interface SimulationResult extends Counts {
  /** How long failures of reads and writes have outlasted their cause. */
  readonly recoveryMs: number;
  readonly served: Served;
  readonly deletes: DeleteResults;
  /** The rules that the service has broken, except that on recovery: see `recoversLate`. */
  readonly violations: string[];
  /** Faults, log lines and bad answers. `at` is in milliseconds. */
  readonly timeLine: { at: number; text: string }[];
}

export function noCounts(): Counts {
  return { requests: 0, failed: 0, absent: 0, outdated: 0, alive: 0, undone: 0, slow: 0, failedLogouts: 0 };
}

export function wrongAnswers({ absent, outdated, alive, undone }: Counts): number {
  return absent + outdated + alive + undone;
}

/** Returns how often a process has entered the state `isolated`. */
export function countIsolations({ timeLine }: SimulationResult): number {
  return timeLine.filter(({ text }) => text.includes('replication fails')).length;
}

/**
 * Runs a schedule under virtual time. The same schedule always gives the same result. Only one can run at a
 * time.
 */
export function simulate(schedule: Schedule, Service: ServiceClass): Promise<SimulationResult> {
  return new Simulation(schedule, Service).run();
}

/**
 * One run of a schedule. It builds the model, starts and ends the faults, and checks rules 1 to 4 of
 * docs/change/simulation.md. The model, the users and each fault have their own random numbers, so a change
 * in the service does not change the times of requests or faults.
 */
class Simulation {
  private readonly result: Omit<SimulationResult, 'recoveryMs' | 'served' | 'deletes'> = {
    ...noCounts(),
    violations: [],
    timeLine: [],
  };
  private readonly clock = new Clock();
  private readonly random: Random;
  private readonly surroundings: Surroundings & { cluster: Cluster };
  private readonly sites: Site[];
  private readonly users: Users[];
  private readonly wikis: Wiki[];
  private readonly deletes: Deletes;
  private readonly recovery: Recovery;
  private isOver = false;

  constructor(
    private readonly schedule: Schedule,
    Service: ServiceClass,
  ) {
    const { clock } = this;
    const random = (this.random = new Random(schedule.seed).fork());
    const model = { clock, network: new Network(clock), random: random.fork() };
    const surroundings = (this.surroundings = { ...model, cluster: new Cluster(schedule, model) });
    const { datacenters, processes, sessions, perSecond, clientTimeoutMs, deletesTwice } = schedule;
    const log = (text: string) => this.log(text);
    const sites = (this.sites = datacenters.map(
      (name) => new Site(name, { ...surroundings, Service, processes, log }),
    ));
    this.deletes = new Deletes(clock, surroundings.cluster);
    this.recovery = new Recovery(clock, schedule.faults);
    const options = {
      ...surroundings,
      sites,
      sessions,
      clientTimeoutMs,
      deletesTwice,
      onAnswer: (answer: Answer) => this.record(answer),
      onDelete: (logout: Logout, pod: Pod) => this.deletes.receive(logout, pod),
    };
    this.users = sites.map(
      (site, i) => new Users(site, { ...options, random: random.fork(), perSecond: perSecond[i]! }),
    );
    this.wikis = this.users.map(
      (users, i) =>
        new Wiki(datacenters[i]!, { ...surroundings, users, onPage: (page) => this.recovery.count(page) }),
    );
  }

  async run(): Promise<SimulationResult> {
    const { clock, schedule } = this;
    clock.after(FIRST_REQUEST_MS, clock.world, () => this.users.forEach((users) => users.start()));
    for (const fault of schedule.faults) this.plan(fault);
    const { wikiLoad, maxAftermathSeconds = AFTERMATH_MS.max / 1_000 } = schedule;
    if (wikiLoad)
      clock.after(FIRST_REQUEST_MS, clock.world, () =>
        this.wikis[0]!.start('wiki users', wikiLoad * CAPACITY, this.random.fork()),
      );
    const healedAt = Math.max(0, ...schedule.faults.map(({ at, lasts }) => (at + lasts) * 1_000));
    clock.after(healedAt + AFTERMATH_MS.min, clock.world, () =>
      clock.every(1_000, clock.world, () => this.endIfNormal(healedAt + maxAftermathSeconds * 1_000)),
    );
    await clock.runUntil(() => this.isOver, this.random.fork());
    const deletes = this.deletes.summarize(healedAt);
    if (deletes.dropped > 0)
      this.violate('a delete was dropped, although it was confirmed or its process is alive');
    const { recoveryMs, served } = this.recovery;
    return { ...this.result, recoveryMs, served, deletes };
  }

  private plan(fault: Fault): void {
    const { clock, sites, surroundings } = this;
    const i = this.schedule.datacenters.indexOf(fault.datacenter);
    const nodes = surroundings.cluster
      .nodesIn(fault.datacenter)
      .filter((_, n) => fault.nodes?.includes(n + 1) ?? true);
    const parts = {
      fault,
      nodes,
      site: sites[i]!,
      otherSite: sites[(i + 1) % sites.length]!,
      users: this.users[i]!,
      wiki: this.wikis[i]!,
    };
    const target = { ...surroundings, ...parts, random: this.random.fork() };
    clock.after(fault.at * 1_000, clock.world, () => {
      this.log(`FAULT ${describeFault(fault)}, for ${fault.lasts} s`);
      const repair = FAULTS[fault.kind](target);
      clock.after(fault.lasts * 1_000, clock.world, () => {
        this.log(`OVER  ${describeFault(fault)}`);
        repair();
      });
    });
  }

  private record(answer: Answer): void {
    const { operation, verdict, site, sentAt } = answer;
    const { result } = this;
    if (operation === 'logout') return void (result.failedLogouts += Number(verdict === 'failed'));
    this.recovery.record(answer);
    result.requests++;
    if (verdict !== 'failed' && this.clock.now - sentAt >= SLOW_MS) result.slow++;
    if (verdict === 'ok') return;
    result[verdict]++;
    result.timeLine.push({ at: sentAt, text: `${site.datacenter}: ${verdict}` });
    if (verdict === 'undone') this.violate('a final logout that got 204 was undone');
    if (verdict === 'failed' && site.isHealthySince(sentAt - GRACE_MS))
      this.violate(`a request failed in ${site.datacenter}, although its nodes and processes were healthy`);
  }

  private endIfNormal(deadline: number): void {
    // Sites without users are left out: a new process returns to normal only after it has confirmed reads.
    const abnormal = this.sites
      .filter((_, i) => this.schedule.perSecond[i]! > 0)
      .flatMap(({ pods }) => pods)
      .flatMap(({ name, service }) => {
        const abnormality = service ? service.abnormality() : 'has not started';
        return abnormality ? `${name} still ${abnormality}` : [];
      });
    const hasHints = this.surroundings.cluster.nodes.some((node) => node.hasHints);
    this.isOver =
      (abnormal.length === 0 && !hasHints && this.recovery.isComplete) || this.clock.now >= deadline;
    if (!this.isOver) return;
    for (const violation of abnormal) this.violate(violation);
    this.log('END');
  }

  private violate(rule: string): void {
    if (this.result.violations.includes(rule)) return;
    this.result.violations.push(rule);
    this.log(`VIOLATION: ${rule}`);
  }

  private log(text: string): void {
    this.result.timeLine.push({ at: this.clock.now, text });
  }
}
