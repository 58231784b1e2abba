import { send } from '../harness/http/send.js';
import { metric } from '../harness/monitoring/metrics.js';
import { eventually } from '../harness/poll.js';
import { type Datacenter, Load, type Sample } from './load.js';
import { printSamples } from './report.js';
import { forAll, type Testbed } from './testbed.js';

/**
 * For each service in a datacenter. At 50, the six nodes and their clients can fill two cores before any
 * failure.
 */
export const REQUESTS_PER_SECOND = 20;

export interface Visit {
  perSecond: number;
  requests: number;
}

/** A load on Kask. The Go reference can get a load of the same rate beside it, with other sessions. */
export class Users {
  private constructor(
    private readonly testbed: Testbed,
    public datacenter: Datacenter,
    readonly load: Load,
    private readonly compared?: Load,
  ) {}

  /** Creates the sessions. Only the users of eqiad are compared. */
  static async logIn(
    testbed: Testbed,
    datacenter: Datacenter,
    isCompared = datacenter === 'eqiad',
  ): Promise<Users> {
    const reference = isCompared ? testbed.references?.[datacenter] : undefined;
    const load = new Load(testbed.services[datacenter]);
    const users = new Users(testbed, datacenter, load, reference && new Load(reference, false));
    await forAll(users.loads, (each) => each.createSessions());
    return users;
  }

  get loads(): Load[] {
    return this.compared ? [this.load, this.compared] : [this.load];
  }

  /** The stored and the deleted sessions of both services. */
  get sessions(): { key: string }[] {
    return this.loads
      .flatMap(({ sessions, deleted }) => [...sessions, ...deleted.keys()])
      .map((key) => ({ key }));
  }

  /** Sends the users to another datacenter. */
  moveTo(datacenter: Datacenter): void {
    this.datacenter = datacenter;
    this.load.service = this.testbed.services[datacenter];
    if (this.compared) this.compared.service = this.testbed.references![datacenter];
  }

  /** Sends requests during an action, and returns those to Kask. Prints the answers if there is a label. */
  async during(
    action: () => Promise<unknown>,
    label?: string,
    perSecond = REQUESTS_PER_SECOND,
  ): Promise<Sample[]> {
    for (const load of this.loads) {
      load.samples.length = 0;
      load.start(perSecond);
    }
    try {
      await action();
    } finally {
      await forAll(this.loads, (load) => load.stop());
      if (label) printSamples(`${label}, Kask`, this.load.samples);
      if (label && this.compared) printSamples(`${label}, Go`, this.compared.samples);
    }
    return [...this.load.samples];
  }

  visit({ perSecond, requests }: Visit, label?: string): Promise<Sample[]> {
    return this.during(() => this.untilRequests(requests), label, perSecond);
  }

  /** Sends requests until Kask is in its normal state. A new process needs some reads for that. */
  async settle(): Promise<void> {
    await this.during(() => this.testbed.services[this.datacenter].untilIn('local'));
  }

  /** Resolves when so many more requests to Kask have ended. */
  async untilRequests(count: number): Promise<void> {
    const total = this.load.samples.length + count;
    await eventually(() => expect(this.load.samples.length).toBeGreaterThanOrEqual(total));
  }

  /** Resolves when no delete is pending, and checks that deleted sessions are gone in both datacenters. */
  async untilDeletedEverywhere(): Promise<void> {
    const { pools } = this.testbed;
    for (const kask of pools.flatMap(({ processes }) => processes))
      await eventually(async () => expect(await metric(kask, 'kask_pending_deletes')).toBe(0), 60_000);
    for (const [session, answerToDelete] of this.load.deleted)
      for (const url of pools.map((pool) => pool.url(session)))
        await eventually(async () => {
          const { status } = await send(url);
          expect({ session, answerToDelete, status }).toEqual({ session, answerToDelete, status: 404 });
        }, 10_000);
  }
}
