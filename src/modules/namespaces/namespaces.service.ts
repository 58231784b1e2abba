import { Injectable } from '@nestjs/common';
import {
  type NamespaceConfig,
  type NamespaceFinder,
  namespaceFinder,
  namespacesOf,
} from '../../config/namespaces/namespaces.js';
import { Settings } from '../../config/settings.js';
import { ProblemException } from '../../http/problems/problem.exception.js';
import { type Operation, type Outcome, resultOf } from '../storage/storage.metrics.js';
import { NamespaceMetrics } from './namespaces.metrics.js';
import { Bulkhead } from './bulkhead.js';
import { TokenBucket } from './token-bucket.js';

/** Writes take from both budgets, and renewals only from their own. So renewals get what writes leave, and take nothing from them. */
type Budgets = Record<'writes' | 'renewals', TokenBucket>;

/** Finds the namespace of a session, and applies the limits of each namespace. An exceeded limit is a ProblemException (429). */
@Injectable()
export class NamespacesService {
  private readonly find: NamespaceFinder;
  /** By the name of the namespace. In both maps, a namespace without the limit has no entry. */
  private readonly budgets = new Map<string, Budgets>();
  private readonly bulkheads = new Map<string, Bulkhead>();

  constructor(
    settings: Settings,
    private readonly metrics: NamespaceMetrics,
  ) {
    const namespaces = namespacesOf(settings);
    this.find = namespaceFinder(namespaces);
    for (const namespace of namespaces) {
      const { name, write_bytes_per_second: rate, max_concurrent } = namespace;
      metrics.initialize(namespace);
      if (rate > 0)
        this.budgets.set(name, { writes: new TokenBucket(rate), renewals: new TokenBucket(rate) });
      if (max_concurrent > 0) this.bulkheads.set(name, new Bulkhead(max_concurrent));
    }
  }

  /** Returns the namespace of a session. `baseUri` is the one in the path of the request. */
  of(baseUri: string, key: string): NamespaceConfig {
    return this.find(baseUri, key)!;
  }

  /** Runs an operation within `max_concurrent`, and counts its result. It counts as one, although the storage may need several. */
  async run<T extends Outcome>(
    { name }: NamespaceConfig,
    operation: Operation,
    execute: () => Promise<T>,
  ): Promise<T> {
    // Deletes have no limit: they are few and small, and clients do not repeat a logout.
    const bulkhead = operation === 'delete' ? undefined : this.bulkheads.get(name);
    let result = 'error';
    try {
      const outcome = await (bulkhead ? bulkhead.run(execute) : execute());
      result = resultOf(operation, outcome);
      return outcome;
    } catch (error) {
      if (error instanceof ProblemException && error.type === 'over_budget') result = 'over_budget';
      throw error;
    } finally {
      this.metrics.operations.inc({ namespace: name, operation, result });
    }
  }

  /** Runs a write within the write budget. A write that fails does not use the budget. */
  async withBudget(namespace: NamespaceConfig, bytes: number, write: () => Promise<void>): Promise<void> {
    // Checks again: the length may have been unknown before the body, and other writes may have used the budget.
    this.requireBudget(namespace, bytes);
    const budgets = this.budgets.get(namespace.name);
    budgets?.writes.take(bytes);
    try {
      await write();
    } catch (error) {
      budgets?.writes.take(-bytes);
      throw error;
    }
    this.chargeRenewals(namespace, bytes);
  }

  /** Throws the 429 if the budget does not allow a write of this size now. */
  requireBudget({ name }: NamespaceConfig, bytes: number): void {
    const seconds = this.budgets.get(name)?.writes.secondsUntil(bytes);
    if (!seconds) return;
    this.metrics.operations.inc({ namespace: name, operation: 'set', result: 'over_budget' });
    throw overBudget(name, seconds);
  }

  /** Returns the 429 for a renewal that can wait, or undefined while the budget allows renewals. */
  refusalOfRenewals({ name }: NamespaceConfig): ProblemException | undefined {
    const seconds = this.budgets.get(name)?.renewals.secondsUntil(0);
    return seconds ? overBudget(name, seconds) : undefined;
  }

  /** Takes bytes that are already written from the budget for renewals, even if they exceed it. */
  chargeRenewals({ name }: NamespaceConfig, bytes: number): void {
    const budgets = this.budgets.get(name);
    if (!budgets) return;
    budgets.renewals.take(bytes);
    this.metrics.budgetUsed.inc({ namespace: name }, bytes);
  }
}

function overBudget(namespace: string, waitSeconds: number): ProblemException {
  return new ProblemException('over_budget', `The write budget of the namespace ${namespace} is used up`, {
    'retry-after': String(Math.ceil(waitSeconds)),
  });
}
