import { Injectable } from '@nestjs/common';
import {
  type NamespaceConfig,
  type NamespaceFinder,
  namespaceFinder,
  namespacesOf,
} from '../../config/namespaces/namespaces.js';
import { Settings } from '../../config/settings.js';
import { Problem } from '../../http/problems/problem.js';
import { type Operation, type Outcome, resultOf } from '../storage/storage.metrics.js';
import { NamespaceMetrics } from './namespaces.metrics.js';
import { OperationLimit } from './operation-limit.js';
import { WriteBudget } from './write-budget.js';

/** Finds the namespace of a session, and applies the limits of each namespace. An exceeded limit is a Problem (429). */
@Injectable()
export class NamespacesService {
  private readonly find: NamespaceFinder;
  /** By the name of the namespace. In both maps, a namespace without the limit has no entry. */
  private readonly budgets = new Map<string, WriteBudget>();
  private readonly limits = new Map<string, OperationLimit>();

  constructor(
    settings: Settings,
    private readonly metrics: NamespaceMetrics,
  ) {
    const namespaces = namespacesOf(settings);
    this.find = namespaceFinder(namespaces);
    for (const namespace of namespaces) {
      const { name, write_bytes_per_second, max_concurrent } = namespace;
      metrics.initialize(namespace);
      if (write_bytes_per_second > 0) this.budgets.set(name, new WriteBudget(write_bytes_per_second));
      if (max_concurrent > 0) this.limits.set(name, new OperationLimit(max_concurrent));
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
    const limit = operation === 'delete' ? undefined : this.limits.get(name);
    let result = 'over_budget';
    const start = (): Promise<T> => {
      result = 'error';
      return execute();
    };
    try {
      const outcome = await (limit ? limit.run(start) : start());
      result = resultOf(operation, outcome);
      return outcome;
    } finally {
      this.metrics.operations.inc({ namespace: name, operation, result });
    }
  }

  /** Runs a write like `run`, and within the write budget. A write that fails does not use the budget. */
  async runWrite(namespace: NamespaceConfig, bytes: number, write: () => Promise<void>): Promise<void> {
    // Checks again: the length may have been unknown before the body, and other writes may have used the budget.
    this.requireBudget(namespace, bytes);
    const budget = this.budgets.get(namespace.name);
    budget?.take(bytes);
    try {
      await this.run(namespace, 'set', write);
    } catch (error) {
      budget?.take(-bytes);
      throw error;
    }
    if (budget) this.metrics.budgetUsed.inc({ namespace: namespace.name }, bytes);
  }

  /** Throws the 429 if the budget does not allow a write of this size now. */
  requireBudget({ name }: NamespaceConfig, bytes: number, operation: 'set' | 'renew' = 'set'): void {
    const seconds = this.budgets.get(name)?.secondsUntil(bytes) ?? 0;
    if (seconds === 0) return;
    this.metrics.operations.inc({ namespace: name, operation, result: 'over_budget' });
    throw new Problem('over_budget', `The write budget of the namespace ${name} is used up`, {
      'retry-after': String(Math.ceil(seconds)),
    });
  }

  /** Takes bytes that are already written from the budget, even if they exceed it. */
  chargeBudget({ name }: NamespaceConfig, bytes: number): void {
    const budget = this.budgets.get(name);
    if (!budget) return;
    budget.take(bytes);
    this.metrics.budgetUsed.inc({ namespace: name }, bytes);
  }
}
