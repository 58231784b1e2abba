import { errors } from 'cassandra-driver';
import type { Actor } from './clock.js';
import type { Cluster, Query } from './cluster.js';
import type { Endpoint } from './network.js';
import type { Node, Partition, Surroundings } from './node.js';

export interface ConnectionOptions extends Surroundings {
  readonly cluster: Cluster;
  /**
   * The driver sends a heartbeat after `idleMs` without a request, and closes the connection if no answer
   * comes in `timeoutMs`.
   */
  readonly heartbeat: { readonly idleMs: number; readonly timeoutMs: number };
  /** Called after the connection closes or reopens. */
  readonly onChange?: (connection: Connection) => void;
}

interface Request {
  readonly timeoutAt: number;
  readonly reject: (error: Error) => void;
}

/**
 * A driver's connection to one node. If the node is killed, the connection closes as soon as the network
 * delivers the reset. If the node is frozen or unreachable, the connection stays open until a heartbeat times
 * out. It reopens within a second after the node answers again.
 */
export class Connection {
  /** The node's process that accepted the connection; `undefined` while the connection is closed. */
  private peer: Actor | undefined;
  private readonly requests = new Set<Request>();
  /** When the last request or successful heartbeat was sent. */
  private sentAt = -Infinity;
  /** When the unanswered heartbeat was sent; Infinity if there is none. */
  private heartbeatAt = Infinity;

  /** Returns a connection to each node. */
  static toAll(client: Endpoint, options: ConnectionOptions): Connection[] {
    const connections = options.cluster.nodes.map((node) => new Connection(client, node, options));
    options.clock.every(1_000, client.actor, () => connections.forEach((each) => each.check()));
    return connections;
  }

  private constructor(
    private readonly client: Endpoint,
    readonly node: Node,
    private readonly options: ConnectionOptions,
  ) {
    if (node.answers(client)) this.open();
  }

  get isOpen(): boolean {
    return this.peer !== undefined;
  }

  /**
   * Sends a statement, and resolves with the cells of a read. Rejects as cassandra-driver does: with a
   * ResponseError, an OperationTimedOutError (up to a second after `timeoutMs`), or a socket error.
   */
  execute(query: Query, timeoutMs: number): Promise<Partition | undefined> {
    const { client, node, requests } = this;
    const { clock, network, cluster } = this.options;
    return new Promise((resolve, reject) => {
      const request = { timeoutAt: clock.now + timeoutMs, reject };
      this.sentAt = clock.now;
      requests.add(request);
      if (this.peer !== node.actor) return;
      network.send(client, node, () =>
        cluster.execute(node, query, ({ error, cells }) =>
          network.send(node, client, () => {
            if (!requests.delete(request)) return;
            if (error === undefined) resolve(cells);
            else reject(new errors.ResponseError(error, 'the model has refused the statement'));
          }),
        ),
      );
    });
  }

  /** Runs once a second: times out requests, simulates the heartbeat, and reconnects. */
  private check(): void {
    const { clock, heartbeat, onChange } = this.options;
    for (const request of this.requests)
      if (request.timeoutAt <= clock.now && this.requests.delete(request))
        request.reject(new errors.OperationTimedOutError('no answer', this.node.name));
    if (!this.node.answers(this.client)) {
      if (clock.now - this.sentAt >= heartbeat.idleMs)
        this.heartbeatAt = Math.min(this.heartbeatAt, clock.now);
      if (this.peer && clock.now - this.heartbeatAt >= heartbeat.timeoutMs) this.close();
      return;
    }
    this.heartbeatAt = Infinity;
    if (clock.now - this.sentAt >= heartbeat.idleMs) this.sentAt = clock.now;
    if (this.peer === this.node.actor) return;
    if (this.peer) this.close();
    this.open();
    onChange?.(this);
  }

  private open(): void {
    const peer = (this.peer = this.node.actor);
    this.node.clients.set(this.client, () => this.peer === peer && this.close());
  }

  private close(): void {
    this.peer = undefined;
    for (const { reject } of this.requests)
      reject(Object.assign(new Error('Socket was closed'), { isSocketError: true }));
    this.requests.clear();
    this.options.onChange?.(this);
  }
}
