import { type Client, errors, type Host, type types } from 'cassandra-driver';
import type { BoundStatement, Statement } from '../statements.js';
import { Coordinator, type CoordinatorOptions, SLOW_MS } from './coordinator.js';
import { HedgePolicy } from './hedge-policy.js';
import { type Attempt, type ExecutionOptions, RequestExecution } from './request-execution.js';

/** An overloaded node takes longer. */
const QUICK_MS = 100;

export interface CoordinatorsOptions extends CoordinatorOptions, ExecutionOptions {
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
  private requests = 0;

  constructor(
    private readonly driver: Client,
    private readonly options: CoordinatorsOptions,
  ) {
    driver.on('hostRemove', (host: Host) => this.remove(host));
    driver.once('close', () => this.nodes.forEach(({ host }) => this.remove(host)));
  }

  /**
   * Resolves with the row that a SELECT finds. A write has to be idempotent, because several nodes may execute it. The
   * deadline, a time of `performance.now()`, includes retries and hedges.
   */
  execute(request: BoundStatement, deadline: number): Promise<types.Row | undefined> {
    const hedgePolicy = this.hedgePolicyOf(request.statement);
    const onAnswer = (node: Coordinator, overtaken: readonly Attempt[]): void => {
      // A slow statement for all datacenters may be the fault of a remote node.
      if (!hedgePolicy.isGlobal) this.updateHealth(node, overtaken);
    };
    const plan = this.queryPlan();
    return new RequestExecution(this.options, { request, deadline, plan, hedgePolicy, onAnswer }).run();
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

  /**
   * Returns whether no node has answered anything for this time, as after a loss of power. Nodes whose last answer was slow are
   * overloaded instead: they can spend seconds on the queued statements of other processes. Before the first answer, that is unknown.
   */
  areSilent(forMs: number): boolean {
    const answers = [...this.nodes.values()].map((node) => node.lastAnswer).filter(({ at }) => at >= 0);
    const [last] = answers.sort((a, b) => b.at - a.at);
    return last !== undefined && last.durationMs <= SLOW_MS && performance.now() - last.at >= forMs;
  }

  /** Whether two nodes are lost while the others are quick. With more nodes than replicas, only some rows then lack a quorum. */
  get mayLackQuorum(): boolean {
    const others = this.available().filter((node) => !node.hangs);
    const areQuick = others.length > 1 && others.every((node) => node.lastAnswer.durationMs < QUICK_MS);
    return areQuick && this.nodes.size - others.length > 1;
  }

  /** A node fails only where another one succeeds with the same request, so a problem of the whole cluster deprioritizes none. */
  private updateHealth(answering: Coordinator, overtaken: readonly Attempt[]): void {
    answering.health.recordSuccess();
    for (const { node, error } of overtaken) {
      if (!error) node.health.recordFailure('another node answered first');
      else if (error instanceof errors.ResponseError)
        node.health.recordFailure(this.options.convertError(error).message);
    }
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
    const node = new Coordinator(this.driver, host, this.options);
    this.nodes.set(host, node);
    return node;
  }

  private remove(host: Host): void {
    this.nodes.get(host)?.health.close();
    this.nodes.delete(host);
  }
}

const rotate = (nodes: readonly Coordinator[], turn: number): Coordinator[] =>
  nodes.map((_, i) => nodes[(turn + i) % nodes.length] as Coordinator);
