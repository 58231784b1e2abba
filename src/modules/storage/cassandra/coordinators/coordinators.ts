import type { Client, Host, types } from 'cassandra-driver';
import type { BoundStatement, Statement } from '../statements.js';
import { Coordinator, type CoordinatorOptions } from './coordinator.js';
import { HedgePolicy } from './hedge-policy.js';
import { type ExecutionOptions, RequestExecution, type SharedState } from './request-execution.js';

export interface CoordinatorsOptions extends Omit<CoordinatorOptions, 'isLastNode'>, ExecutionOptions {
  /** Only nodes of this datacenter receive requests. */
  datacenter: string;
}

interface Keyspace {
  /** The replication factor, by datacenter. */
  readonly strategyOptions?: Readonly<Record<string, string>>;
}

/**
 * Chooses the nodes that execute a statement (ADR 0007). The driver reports which nodes exist, which are up, and which
 * hold a key. Its own policies cannot refuse a hedge, and have no deadline for all attempts together.
 */
export class Coordinators {
  private readonly nodes = new Map<string, Coordinator>();
  private readonly hedgePolicies = new Map<Statement, HedgePolicy>();
  private readonly shared: SharedState;
  private requests = 0;
  private isClosed = false;

  constructor(
    private readonly driver: Client,
    private readonly options: CoordinatorsOptions,
  ) {
    this.shared = { options, lastAnswerAt: -Infinity, answeredSentAt: -Infinity };
    for (const host of driver.hosts.values()) this.add(host);
    driver.on('hostAdd', (host: Host) => this.add(host));
    driver.on('hostRemove', (host: Host) => this.remove(host));
  }

  /**
   * Resolves with the row that a SELECT finds. A write has to be idempotent, because several nodes may execute it. The
   * deadline, a time of `performance.now()`, includes retries and hedges.
   */
  execute(request: BoundStatement, deadline: number): Promise<types.Row | undefined> {
    const hedgePolicy = this.hedgePolicyOf(request.statement);
    const plan = this.queryPlan(request);
    return new RequestExecution(this.shared, { request, deadline, plan, hedgePolicy }).run();
  }

  /**
   * Returns the nodes in the order in which they are tried. Replicas of the key come first, as they need not ask another
   * node for the row; requests alternate between them. Deprioritized nodes come last.
   */
  private queryPlan({ statement, key }: BoundStatement): Coordinator[] {
    const turn = this.requests++;
    const replicas: Coordinator[] = [];
    for (const node of this.replicasOf(statement.keyspace, key))
      if (node?.isAvailable && !node.health.isDeprioritized) replicas.push(node);
    const plan = rotate(replicas, turn);
    if (plan.length === this.nodes.size) return plan;
    const others = this.available().filter((node) => !replicas.includes(node));
    for (const isDeprioritized of [false, true]) {
      const group = others.filter(({ health }) => health.isDeprioritized === isDeprioritized);
      plan.push(...rotate(group, turn));
    }
    return plan;
  }

  available(): Coordinator[] {
    return [...this.nodes.values()].filter((node) => node.isAvailable);
  }

  get deprioritizedNodes(): number {
    return [...this.nodes.values()].filter(({ health }) => health.isDeprioritized).length;
  }

  close(): void {
    this.isClosed = true;
    for (const { host } of this.nodes.values()) this.remove(host);
  }

  private replicasOf(keyspace: string, key: string): Iterable<Coordinator | undefined> {
    // The types of the driver lack the options.
    const { strategyOptions: factors } = (this.driver.metadata.keyspaces[keyspace] ?? {}) as Keyspace;
    // If each node is a replica, the token of the key is not needed. It takes longer to compute than the rest of the plan.
    if (Number(factors?.[this.options.datacenter]) >= this.nodes.size) return this.nodes.values();
    // The driver knows no replicas until it has read the schema.
    const hosts = this.driver.getReplicas(keyspace, Buffer.from(key)) ?? [];
    return hosts.map(({ address }) => this.nodes.get(address));
  }

  private hedgePolicyOf(statement: Statement): HedgePolicy {
    let policy = this.hedgePolicies.get(statement);
    if (!policy) this.hedgePolicies.set(statement, (policy = new HedgePolicy(statement.consistency)));
    return policy;
  }

  private add(host: Host): void {
    // The driver may still report nodes while it shuts down.
    if (this.isClosed || host.datacenter !== this.options.datacenter) return;
    const isLastNode = (node: Coordinator): boolean =>
      this.available().every((other) => other === node || other.health.isDeprioritized);
    this.nodes.set(host.address, new Coordinator(this.driver, host, { ...this.options, isLastNode }));
  }

  private remove({ address }: Host): void {
    this.nodes.get(address)?.close();
    this.nodes.delete(address);
  }
}

const rotate = (nodes: readonly Coordinator[], turn: number): Coordinator[] =>
  nodes.map((_, i) => nodes[(turn + i) % nodes.length] as Coordinator);
