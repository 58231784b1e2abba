import type { Client, Host, types } from 'cassandra-driver';
import type { BoundStatement, Statement } from '../statements.js';
import { Coordinator, type CoordinatorOptions } from './coordinator.js';
import { HedgePolicy } from './hedge-policy.js';
import { type ExecutionOptions, RequestExecution, type SharedState } from './request-execution.js';

/** Enough that one of them answers while a single node hangs. */
const PINGED_NODES = 3;

export interface CoordinatorsOptions extends Omit<CoordinatorOptions, 'isLastNode'>, ExecutionOptions {
  /** Only nodes of this datacenter receive requests. */
  datacenter: string;
}

/**
 * Chooses the nodes of one datacenter that execute a statement (ADR 0007). The driver reports which nodes exist, and which are
 * up. Its own policies cannot refuse a hedge, and have no deadline for all attempts together.
 */
export class Coordinators {
  private readonly nodes = new Map<Host, Coordinator>();
  private readonly hedgePolicies = new Map<Statement, HedgePolicy>();
  private readonly shared: SharedState;
  private requests = 0;

  constructor(
    private readonly driver: Client,
    private readonly options: CoordinatorsOptions,
  ) {
    this.shared = { options, lastAnswerAt: -Infinity, answeredSentAt: -Infinity };
    driver.on('hostRemove', (host: Host) => this.remove(host));
    driver.once('close', () => this.nodes.forEach(({ host }) => this.remove(host)));
  }

  /**
   * Resolves with the row that a SELECT finds. A write has to be idempotent, because several nodes may execute it. The
   * deadline, a time of `performance.now()`, includes retries and hedges.
   */
  execute(request: BoundStatement, deadline: number): Promise<types.Row | undefined> {
    const hedgePolicy = this.hedgePolicyOf(request.statement);
    return new RequestExecution(this.shared, {
      request,
      deadline,
      plan: this.queryPlan(),
      hedgePolicy,
    }).run();
  }

  available(): Coordinator[] {
    const { datacenter, isMember } = this.options;
    const members = this.driver.hosts
      .values()
      .filter((host) => host.datacenter === datacenter && isMember(host));
    return members.map((host) => this.nodes.get(host) ?? this.add(host)).filter((node) => node.isAvailable);
  }

  get deprioritizedNodes(): number {
    return [...this.nodes.values()].filter(({ health }) => health.isDeprioritized).length;
  }

  /** Time of the last result or error that any node has sent, by `performance.now()`. */
  get lastAnswerAt(): number {
    return Math.max(...[...this.nodes.values()].map((node) => node.lastAnswerAt));
  }

  /** How long the answer of `lastAnswerAt` took. */
  get lastLatencyMs(): number {
    const { lastAnswerAt } = this;
    return [...this.nodes.values()].find((node) => node.lastAnswerAt === lastAnswerAt)?.lastLatencyMs ?? 0;
  }

  /** Sends a read to several nodes at once. Only `lastAnswerAt` shows the outcome. */
  ping(): void {
    for (const node of this.queryPlan().slice(0, PINGED_NODES)) node.probe().catch(() => undefined);
  }

  /** Returns the nodes in the order in which they are tried: in round robin, with deprioritized nodes last. */
  private queryPlan(): Coordinator[] {
    const turn = this.requests++;
    const nodes = this.available();
    const healthy = nodes.filter(({ health }) => !health.isDeprioritized);
    const deprioritized = nodes.filter(({ health }) => health.isDeprioritized);
    return [...rotate(healthy, turn), ...rotate(deprioritized, turn)];
  }

  private hedgePolicyOf(statement: Statement): HedgePolicy {
    let policy = this.hedgePolicies.get(statement);
    if (!policy) this.hedgePolicies.set(statement, (policy = new HedgePolicy(statement)));
    return policy;
  }

  private add(host: Host): Coordinator {
    const isLastNode = (node: Coordinator): boolean =>
      this.available().every((other) => other === node || other.health.isDeprioritized);
    const node = new Coordinator(this.driver, host, { ...this.options, isLastNode });
    this.nodes.set(host, node);
    return node;
  }

  private remove(host: Host): void {
    this.nodes.get(host)?.close();
    this.nodes.delete(host);
  }
}

const rotate = (nodes: readonly Coordinator[], turn: number): Coordinator[] =>
  nodes.map((_, i) => nodes[(turn + i) % nodes.length] as Coordinator);
