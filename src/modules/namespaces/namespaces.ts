import { Injectable } from '@nestjs/common';
import {
  type NamespaceConfig,
  type NamespaceFinder,
  namespaceFinder,
  namespacesOf,
} from '../../config/namespaces/namespaces.js';
import { Settings } from '../../config/settings.js';
import { Problem } from '../../http/problems/problem.js';
import { EncryptionKeyFiles } from '../storage/encryption/encryption-keys.js';
import { okOrMiss } from '../storage/measured-session-store.js';
import { SessionRepository } from '../storage/session-repository.js';
import {
  type DeleteOptions,
  type DeleteOutcome,
  type ReadOptions,
  type Session,
  SessionStore,
  type WriteOptions,
} from '../storage/session-store.js';
import { NamespaceMetrics, type Operation } from './namespaces.metrics.js';
import { OperationLimit } from './operation-limit.js';
import { RecentWrites } from './recent-writes.js';
import { storedBytes, WriteBudget } from './write-budget.js';

/**
 * The sessions of one namespace, with its limits and metrics. Each request counts as one operation, although the storage may
 * need several.
 */
export class Namespace {
  private readonly budget: WriteBudget | undefined;
  private readonly limit: OperationLimit | undefined;

  constructor(
    readonly config: NamespaceConfig,
    private readonly sessions: SessionRepository,
    private readonly recentWrites: RecentWrites,
    private readonly metrics: NamespaceMetrics,
  ) {
    metrics.initialize(config);
    const { write_bytes_per_second, max_concurrent } = config;
    this.budget = write_bytes_per_second > 0 ? new WriteBudget(write_bytes_per_second) : undefined;
    this.limit = max_concurrent > 0 ? new OperationLimit(max_concurrent) : undefined;
  }

  get name(): string {
    return this.config.name;
  }

  async get(key: string, options: ReadOptions): Promise<Session | undefined> {
    const session = await this.run('get', () => this.sessions.get(key, options), okOrMiss);
    if (session)
      this.metrics.valueBytes.observe({ namespace: this.name, direction: 'read' }, session.value.length);
    return session;
  }

  /** Throws the 429 if the budget does not allow a write of this size now. */
  requireBudget(bytes: number, operation: 'set' | 'renew' = 'set'): void {
    const seconds = this.budget?.secondsUntil(bytes) ?? 0;
    if (seconds === 0) return;
    this.metrics.operations.inc({ namespace: this.name, operation, result: 'over_budget' });
    throw new Problem('over_budget', `The write budget of the namespace ${this.name} is used up`, {
      'retry-after': String(Math.ceil(seconds)),
    });
  }

  async set(key: string, value: Buffer, options: WriteOptions): Promise<void> {
    const bytes = storedBytes(key, value);
    // Checks again: the length may have been unknown before the body, and other writes may have used the budget.
    this.requireBudget(bytes);
    this.budget?.take(bytes);
    try {
      await this.run(
        'set',
        () => this.sessions.set(key, value, options),
        () => 'ok',
      );
    } catch (error) {
      this.budget?.take(-bytes);
      throw error;
    }
    if (this.budget) this.metrics.budgetUsed.inc({ namespace: this.name }, bytes);
    this.metrics.valueBytes.observe({ namespace: this.name, direction: 'written' }, value.length);
    this.recentWrites.record(key, value.length, this.name);
  }

  async renew(key: string, options: WriteOptions): Promise<Session | undefined> {
    this.requireBudget(0, 'renew');
    const session = await this.run('renew', () => this.sessions.renew(key, options), okOrMiss);
    if (!session || !this.budget) return session;
    // The storage has written the session again.
    const bytes = storedBytes(key, session.value);
    this.budget.take(bytes);
    this.metrics.budgetUsed.inc({ namespace: this.name }, bytes);
    return session;
  }

  delete(key: string, options: DeleteOptions): Promise<DeleteOutcome> {
    return this.run(
      'delete',
      () => this.sessions.delete(key, options),
      (outcome) => outcome,
    );
  }

  /** Counts the outcome of an operation. Deletes have no limit: they are few and small, and clients do not repeat a logout. */
  private async run<T>(
    name: Operation,
    operation: () => Promise<T>,
    outcomeOf: (result: T) => string,
  ): Promise<T> {
    const namespace = this.name;
    let outcome = 'over_budget';
    const start = (): Promise<T> => {
      outcome = 'error';
      return operation();
    };
    try {
      const result = await (this.limit && name !== 'delete' ? this.limit.run(start) : start());
      outcome = outcomeOf(result);
      return result;
    } finally {
      this.metrics.operations.inc({ namespace, operation: name, result: outcome });
    }
  }
}

/** The namespaces in the order of the settings. */
@Injectable()
export class Namespaces {
  readonly all: readonly Namespace[];
  private readonly find: NamespaceFinder;

  constructor(
    settings: Settings,
    store: SessionStore,
    keyFiles: EncryptionKeyFiles,
    writes: RecentWrites,
    metrics: NamespaceMetrics,
  ) {
    const dependencies = { store, keyFiles, settings };
    this.all = namespacesOf(settings).map(
      (config) => new Namespace(config, new SessionRepository(config, dependencies), writes, metrics),
    );
    this.find = namespaceFinder(this.all.map(({ config }) => config));
  }

  /** Returns the namespace of a session. `baseUri` is the one in the path of the request. */
  of(baseUri: string, key: string): Namespace {
    const config = this.find(baseUri, key);
    return this.all.find((each) => each.config === config)!;
  }
}
