import { describeFault, type Fault, FAULTS } from './faults.js';
import { Clock } from './model/clock.js';
import { Cluster } from './model/cluster.js';
import { Network } from './model/network.js';
import type { Surroundings } from './model/node.js';
import { Random } from './model/random.js';
import type { Schedule } from './schedule.js';
import type { ServiceClass } from './service.js';
import { Site } from './site.js';
import { type Answer, type Verdict, Users } from './users.js';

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
 * have arrived and all processes are back to normal.
 */
const AFTERMATH_MS = { min: 20_000, max: 3_600_000 };

/**
 * The numbers of reads and writes, by verdict. Logouts count only in `failedLogouts`, because the plain
 * client cannot log out while any datacenter is down.
 */
export type Counts = Record<Exclude<Verdict, 'ok'> | 'requests' | 'slow' | 'failedLogouts', number>;

export interface SimulationResult extends Counts {
  /** The rules that the service has broken. */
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

/**
 * Runs a schedule under virtual time. The same schedule always gives the same result. Only one can run at a
 * time.
 */
export function simulate(schedule: Schedule, Service: ServiceClass): Promise<SimulationResult> {
  return new Simulation(schedule, Service).run();
}

/**
 * One run of a schedule. It builds the model, starts and ends the faults, and checks the three rules of
 * docs/change/simulation.md. The model, the users and each fault have their own random numbers, so a change
 * in the service does not change the times of requests or faults.
 */
class Simulation {
  private readonly result: SimulationResult = { ...noCounts(), violations: [], timeLine: [] };
  private readonly clock = new Clock();
  private readonly random: Random;
  private readonly surroundings: Surroundings & { cluster: Cluster };
  private readonly sites: Site[];
  private readonly users: Users[];
  private isOver = false;

  constructor(
    private readonly schedule: Schedule,
    Service: ServiceClass,
  ) {
    const { clock } = this;
    const random = (this.random = new Random(schedule.seed).fork());
    const model = { clock, network: new Network(clock), random: random.fork() };
    const surroundings = (this.surroundings = { ...model, cluster: new Cluster(schedule, model) });
    const { datacenters, processes, sessions, perSecond, clientTimeoutMs } = schedule;
    const log = (text: string) => this.log(text);
    const sites = (this.sites = datacenters.map(
      (name) => new Site(name, { ...surroundings, Service, processes, log }),
    ));
    const options = {
      ...surroundings,
      sites,
      sessions,
      clientTimeoutMs,
      onAnswer: (answer: Answer) => this.record(answer),
    };
    this.users = sites.map(
      (site, i) => new Users(site, { ...options, random: random.fork(), perSecond: perSecond[i]! }),
    );
  }

  async run(): Promise<SimulationResult> {
    const { clock, schedule } = this;
    clock.after(FIRST_REQUEST_MS, clock.world, () => this.users.forEach((users) => users.start()));
    for (const fault of schedule.faults) this.plan(fault);
    const healedAt = Math.max(0, ...schedule.faults.map(({ at, lasts }) => (at + lasts) * 1_000));
    clock.after(healedAt + AFTERMATH_MS.min, clock.world, () =>
      clock.every(1_000, clock.world, () => this.endIfNormal(healedAt + AFTERMATH_MS.max)),
    );
    await clock.runUntil(() => this.isOver, this.random.fork());
    return this.result;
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

  private record({ operation, verdict, site, sentAt }: Answer): void {
    const { result } = this;
    if (operation === 'logout') return void (result.failedLogouts += Number(verdict === 'failed'));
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
    this.isOver = (abnormal.length === 0 && !hasHints) || this.clock.now >= deadline;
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
