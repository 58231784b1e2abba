import type { Actor, Clock } from './clock.js';

/** The one-way latency within a datacenter, and between two datacenters. */
const LATENCY_MS = { local: 0.2, remote: 15 };

/** A Cassandra node, or a process of the service. */
export interface Endpoint {
  readonly name: string;
  readonly datacenter: string;
  readonly actor: Actor;
}

/**
 * Delays the messages between some pairs of endpoints, in both directions. A delay of Infinity blocks them.
 */
interface Obstacle {
  affects(one: Endpoint, other: Endpoint): boolean;
  delayMs: number;
}

/** Delivers messages as TCP does: a blocked path keeps them, and delivers them when it is open again. */
export class Network {
  /** Called after a path was blocked or opened. */
  onChange = (): void => undefined;
  private obstacles: Obstacle[] = [];
  /** The messages that wait for a blocked path to open. */
  private held: { from: Endpoint; to: Endpoint; receiver: Actor; receive: () => void }[] = [];

  constructor(private readonly clock: Clock) {}

  /** Calls `receive` when the message arrives. The message is lost if the receiving process ends first. */
  send(from: Endpoint, to: Endpoint, receive: () => void): void {
    const latencyMs = this.latencyMs(from, to);
    if (latencyMs === Infinity) this.held.push({ from, to, receiver: to.actor, receive });
    else this.clock.after(latencyMs, to.actor, receive).isMessage = true;
  }

  isOpen(from: Endpoint, to: Endpoint): boolean {
    return this.latencyMs(from, to) < Infinity;
  }

  /** Delays the matching paths, or by default blocks them. Returns a function that removes the obstacle. */
  obstruct(affects: Obstacle['affects'], delayMs = Infinity): () => void {
    const obstacle = { affects, delayMs };
    this.obstacles.push(obstacle);
    this.onChange();
    return () => {
      this.obstacles = this.obstacles.filter((each) => each !== obstacle);
      this.onChange();
      for (const { from, to, receiver, receive } of this.held.splice(0))
        if (to.actor === receiver) this.send(from, to, receive);
    };
  }

  private latencyMs(from: Endpoint, to: Endpoint): number {
    if (from === to) return 0;
    let latencyMs = from.datacenter === to.datacenter ? LATENCY_MS.local : LATENCY_MS.remote;
    for (const obstacle of this.obstacles)
      if (obstacle.affects(from, to) || obstacle.affects(to, from)) latencyMs += obstacle.delayMs;
    return latencyMs;
  }
}
