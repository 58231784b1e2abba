import type { Client as Driver, Host } from 'cassandra-driver';
import { HedgePolicy } from './hedge-policy.js';
import { CqlNode, type CqlNodeOptions } from './node.js';
import { type ExecutionOptions, RequestExecution, type SharedState } from './request-execution.js';
import type { CqlRequest } from './statement.js';
import { TimerWheel } from './timer-wheel.js';

/** Deadlines and hedges are at most this late. Each tick wakes the process. */
const TICK_MS = 20;

export interface CqlClientOptions extends Omit<CqlNodeOptions, 'wheel' | 'isLastNode'>, ExecutionOptions {
  /** Only nodes of this datacenter receive requests. */
  localDatacenter: string;
}

interface Keyspace {
  /** The replication factor, by datacenter. */
  readonly strategyOptions?: Readonly<Record<string, string>>;
}

/**
 * Executes prepared statements on the nodes of one datacenter, on connections of its own. The driver reports which nodes
 * exist, which are up, and which hold a key.
 */
export class CqlClient {
  private readonly nodes = new Map<string, CqlNode>();
  private readonly nodeOptions: CqlNodeOptions;
  private readonly shared: SharedState;
  private requests = 0;
  private isClosed = false;

  constructor(
    private readonly driver: Driver,
    private readonly options: CqlClientOptions,
  ) {
    const wheel = new TimerWheel(TICK_MS);
    const isLastNode = (node: CqlNode): boolean =>
      this.openNodes().every((other) => other === node || other.health.isDeprioritized);
    this.nodeOptions = { ...options, wheel, isLastNode };
    const answers = { lastAnswerAt: -Infinity, answeredSentAt: -Infinity };
    this.shared = { options, wheel, hedgePolicies: new Map(), ...answers };
    for (const statement of options.statements)
      this.shared.hedgePolicies.set(statement, new HedgePolicy(statement.consistency));
    driver.on('hostAdd', (host: Host) => void this.connectTo(host));
    driver.on('hostUp', (host: Host) => void this.connectTo(host));
    driver.on('hostRemove', ({ address }: Host) => {
      this.nodes.get(address)?.close();
      this.nodes.delete(address);
    });
  }

  /** Resolves when one node is connected, or when all attempts have failed. */
  async connect(): Promise<void> {
    const connecting = this.driver.hosts.values().map(async (host) => {
      await this.connectTo(host);
      if (!this.nodes.get(host.address)?.isOpen) throw new Error('not connected');
    });
    await Promise.any(connecting).catch(() => undefined);
  }

  /** Resolves with the row that a SELECT finds. The deadline, a time of `performance.now()`, includes retries and hedges. */
  execute<Row>(request: CqlRequest<Row>, deadline: number): Promise<Row | undefined> {
    const plan = this.queryPlan(request);
    return new RequestExecution(this.shared, request, plan).run(deadline) as Promise<Row | undefined>;
  }

  close(): void {
    this.isClosed = true;
    for (const node of this.nodes.values()) node.close();
    this.nodes.clear();
  }

  get connections(): number {
    return this.openNodes().length;
  }

  get requestsInFlight(): number {
    return this.openNodes().reduce((sum, node) => sum + node.inFlight, 0);
  }

  get deprioritizedNodes(): number {
    return [...this.nodes.values()].filter(({ health }) => health.isDeprioritized).length;
  }

  /**
   * Returns the nodes in the order in which they are tried. Replicas of the key come first, as they need not ask another
   * node for the row; requests alternate between them. Deprioritized nodes come last.
   */
  private queryPlan({ statement, values: [key] }: CqlRequest): CqlNode[] {
    const turn = this.requests++;
    const replicas: CqlNode[] = [];
    for (const node of this.replicasOf(statement.keyspace, key))
      if (node?.isOpen && !node.health.isDeprioritized) replicas.push(node);
    const plan = rotate(replicas, turn);
    if (plan.length === this.nodes.size) return plan;
    const others = this.openNodes().filter((node) => !replicas.includes(node));
    for (const isDeprioritized of [false, true]) {
      const group = others.filter(({ health }) => health.isDeprioritized === isDeprioritized);
      plan.push(...rotate(group, turn));
    }
    // A node without a connection fails at once with the reason.
    return plan.length > 0 ? plan : [...this.nodes.values()];
  }

  private replicasOf(keyspace: string, key: string): Iterable<CqlNode | undefined> {
    // The types of the driver lack the options.
    const { strategyOptions: factors } = (this.driver.metadata.keyspaces[keyspace] ?? {}) as Keyspace;
    // If each node is a replica, the token of the key is not needed. It takes longer to compute than the rest of the plan.
    if (Number(factors?.[this.options.localDatacenter]) >= this.nodes.size) return this.nodes.values();
    // The driver knows no replicas until it has read the schema.
    const hosts = this.driver.getReplicas(keyspace, Buffer.from(key)) ?? [];
    return hosts.map(({ address }) => this.nodes.get(address));
  }

  private openNodes(): CqlNode[] {
    return [...this.nodes.values()].filter((node) => node.isOpen);
  }

  private connectTo(host: Host): Promise<void> {
    // The driver may still report nodes while it shuts down.
    if (this.isClosed || host.datacenter !== this.options.localDatacenter) return Promise.resolve();
    let node = this.nodes.get(host.address);
    if (!node) this.nodes.set(host.address, (node = new CqlNode(host, this.nodeOptions)));
    return node.connect();
  }
}

const rotate = (nodes: readonly CqlNode[], turn: number): CqlNode[] =>
  nodes.map((_, i) => nodes[(turn + i) % nodes.length] as CqlNode);
