import { Actor } from './model/clock.js';
import type { Endpoint } from './model/network.js';
import type { Service, ServiceClass, ServiceOptions } from './service.js';

/** How long a replaced process keeps running to finish its requests: the default of `shutdown_delay_ms`. */
const DRAIN_MS = 5_000;
/** How often a deployment checks whether the new process is ready. */
const ROLLOUT_CHECK_MS = 1_000;

/** A process of the service. `service` is missing until the process has started. */
export interface Pod extends Endpoint {
  service?: Service;
}

export interface SiteOptions extends Omit<ServiceOptions, 'endpoint'> {
  readonly Service: ServiceClass;
  readonly processes: number;
}

/** The processes of the service in one datacenter, behind a load balancer that follows their readiness. */
export class Site {
  /** The processes behind the load balancer. A process that is draining is no longer among them. */
  pods: Pod[] = [];
  /** When the last fault ended that has affected the nodes or processes of this datacenter. */
  private healedAt = -Infinity;
  private faults = 0;
  private started = 0;
  private turn = 0;

  constructor(
    readonly datacenter: string,
    private readonly options: SiteOptions,
  ) {
    this.startMissing();
  }

  /** The virtual time at which the last local fault has ended, or Infinity while one lasts. */
  get unhealthyUntil(): number {
    return this.faults > 0 ? Infinity : this.healedAt;
  }

  /** Returns the next ready process, or any process if none is ready. */
  nextPod(): Pod | undefined {
    const ready = this.pods.filter(({ service }) => service?.isReady);
    const pods = ready.length > 0 ? ready : this.pods;
    return pods[this.turn++ % pods.length];
  }

  /** Records a fault of the local nodes or processes. Returns a function that records its end. */
  markUnhealthy(): () => void {
    this.faults++;
    return () => {
      this.faults--;
      this.healedAt = this.options.clock.now;
    };
  }

  /** Returns whether the datacenter has had no local fault and no overloaded node since a virtual time. */
  isHealthySince(time: number): boolean {
    const nodes = this.options.cluster.nodesIn(this.datacenter);
    return this.unhealthyUntil < time && nodes.every(({ overloadedAt }) => overloadedAt < time);
  }

  startMissing(): void {
    while (this.pods.length < this.options.processes) this.start();
  }

  kill(pod: Pod): void {
    pod.actor.isAlive = false;
    this.pods = this.pods.filter((each) => each !== pod);
  }

  /** Replaces the processes one after the other, each as soon as its successor is ready. */
  deploy([old, ...others] = this.pods): void {
    if (!old) return;
    const { clock } = this.options;
    const successor = this.start();
    const timer = clock.every(ROLLOUT_CHECK_MS, successor.actor, () => {
      if (!successor.service?.isReady) return;
      timer.clear();
      this.pods = this.pods.filter((each) => each !== old);
      clock.after(DRAIN_MS, old.actor, () => void old.service?.shutDown().then(() => this.kill(old)));
      this.deploy(others);
    });
  }

  private start(): Pod {
    const { datacenter, options } = this;
    const pod: Pod = { name: `${datacenter} process ${++this.started}`, datacenter, actor: new Actor(true) };
    const log = (line: string) => options.log(`${pod.name}: ${line}`);
    // Processes that start together would send their checks in the same millisecond.
    options.clock.after(options.random.between(0, 1_000), pod.actor, () => {
      pod.service = new options.Service({ ...options, endpoint: pod, log });
    });
    this.pods.push(pod);
    return pod;
  }
}
