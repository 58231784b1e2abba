import { Injectable } from '@nestjs/common';
import { KeyPattern } from '../../config/key-pattern.js';
import { type NamespaceConfig, namespacesOf } from '../../config/namespaces.js';
import { Settings } from '../../config/settings.js';
import { Problem } from '../../http/problem.js';
import { Metrics, samplesBy, Tally } from '../metrics/metrics.js';
import { EncryptionKeyFiles } from '../storage/places/encryption-keys.js';
import { StoredSessions } from '../storage/places/stored-sessions.js';
import {
  type DeleteOptions,
  type ReadOptions,
  type RenewOptions,
  type Session,
  SessionStore,
  type SetOptions,
  type WriteResult,
} from '../storage/session-store.js';
import { OperationLimit } from './operation-limit.js';
import { RecentWrites } from './recent-writes.js';
import { WriteBudget } from './write-budget.js';

/** Upper bounds of histogram buckets, in bytes. */
const BYTES = [256, 1024, 4096, 16384, 65536, 262144, 1048576, 4194304];

/**
 * The sessions of one namespace, with its limits and metrics. Each request counts as one operation, although the storage may
 * need several.
 */
export class Namespace {
  readonly budget: WriteBudget | undefined;
  readonly operations: Record<'get' | 'set' | 'touch' | 'delete', Record<string, number>> = {
    get: { ok: 0, miss: 0, error: 0, over_budget: 0 },
    set: { ok: 0, unmet: 0, error: 0, over_budget: 0 },
    touch: { ok: 0, miss: 0, unmet: 0, error: 0, over_budget: 0 },
    delete: { ok: 0, pending: 0, unmet: 0, error: 0 },
  };
  readonly comparedWrites = { changed: 0, unchanged: 0 };
  readonly valueBytes = { read: new Tally(BYTES), written: new Tally(BYTES) };
  private readonly patterns: readonly KeyPattern[] | undefined;
  private readonly limit: OperationLimit | undefined;

  constructor(
    readonly config: NamespaceConfig,
    private readonly sessions: StoredSessions,
    private readonly recentWrites: RecentWrites,
  ) {
    const { keys, write_bytes_per_second, max_concurrent } = config;
    this.patterns = keys?.map((pattern) => new KeyPattern(pattern));
    this.budget = write_bytes_per_second > 0 ? new WriteBudget(write_bytes_per_second) : undefined;
    this.limit = max_concurrent > 0 ? new OperationLimit(max_concurrent) : undefined;
  }

  get name(): string {
    return this.config.name;
  }

  /** Returns whether the key matches a pattern. A namespace without patterns has all keys. */
  has(key: string): boolean {
    return this.patterns?.some((pattern) => pattern.matches(key)) ?? true;
  }

  get(key: string, options: ReadOptions): Promise<Session | undefined> {
    return this.run('get', () => this.sessions.get(key, options));
  }

  /** Throws the 429 if the budget does not allow a write of this size now. */
  requireBudget(bytes: number, operation: 'set' | 'touch' = 'set'): void {
    const seconds = this.budget?.secondsUntil(bytes) ?? 0;
    if (seconds === 0) return;
    this.operations[operation].over_budget!++;
    throw new Problem('over_budget', `The write budget of the namespace ${this.name} is used up`, {
      'retry-after': String(Math.ceil(seconds)),
    });
  }

  async set(key: string, value: Buffer, options: SetOptions): Promise<WriteResult> {
    // Checks again: the length may have been unknown before the body, and other writes may have used the budget.
    this.requireBudget(value.length);
    this.budget?.take(value.length);
    let isStored = false;
    try {
      const result = await this.run('set', () => this.sessions.set(key, value, options));
      isStored = result.outcome === 'ok';
      if (isStored) this.recordWrite(key, value);
      return result;
    } finally {
      if (!isStored) this.budget?.take(-value.length);
    }
  }

  async renew(key: string, options: RenewOptions): Promise<WriteResult> {
    this.requireBudget(0, 'touch');
    const result = await this.run('touch', () => this.sessions.renew(key, options));
    // The storage has written the value again.
    if (result.session) this.budget?.take(result.session.value.length);
    return result;
  }

  delete(key: string, options: DeleteOptions): Promise<WriteResult> {
    this.recentWrites.forget(key, this.name);
    return this.run('delete', () => this.sessions.delete(key, options));
  }

  /** Stores a session from another store, unless there is or was a newer one. Not counted, because no client waits for it. */
  async import(key: string, session: Session): Promise<void> {
    if (!this.config.atomic) return this.sessions.import(key, session);
    await this.sessions.set(key, session.value, { ttlSeconds: session.ttlSeconds, condition: 'absent' });
  }

  private recordWrite(key: string, value: Buffer): void {
    this.valueBytes.written.observe(value.length);
    const compared = this.recentWrites.record(key, value, this.name);
    if (compared) this.comparedWrites[compared]++;
  }

  /** Counts the outcome of an operation. Deletes have no limit: they are few and small, and clients do not repeat a logout. */
  private async run<T extends Session | WriteResult | undefined>(
    name: keyof Namespace['operations'],
    operation: () => Promise<T>,
  ): Promise<T> {
    let outcome = 'over_budget';
    const start = (): Promise<T> => {
      outcome = 'error';
      return operation();
    };
    try {
      const result = await (this.limit && name !== 'delete' ? this.limit.run(start) : start());
      if (!result) outcome = 'miss';
      else outcome = 'outcome' in result ? result.outcome : 'ok';
      if (result && 'value' in result) this.valueBytes.read.observe(result.value.length);
      return result;
    } finally {
      this.operations[name][outcome]!++;
    }
  }
}

/** The namespaces in the order of the settings. */
@Injectable()
export class Namespaces {
  readonly all: readonly Namespace[];

  constructor(
    settings: Settings,
    store: SessionStore,
    keyFiles: EncryptionKeyFiles,
    writes: RecentWrites,
    metrics: Metrics,
  ) {
    const dependencies = { store, keyFiles, settings };
    const namespaces = namespacesOf(settings).map(
      (config) => new Namespace(config, new StoredSessions(config, dependencies), writes),
    );
    exposeMetrics(namespaces, metrics);
    // The namespace with all other keys below a path comes last.
    this.all = namespaces.sort((a, b) => Number(!a.config.keys) - Number(!b.config.keys));
  }

  /** Returns the namespace of a session. `baseUri` is the one in the path of the request. */
  of(baseUri: string, key: string): Namespace {
    return this.all.find((each) => each.config.base_uri === baseUri && each.has(key))!;
  }
}

function exposeMetrics(namespaces: readonly Namespace[], metrics: Metrics): void {
  metrics.counts('kask_namespace_operations_total', 'Operations on sessions, by namespace and result', () =>
    namespaces.flatMap(({ name: namespace, operations }) =>
      Object.entries(operations).flatMap(([operation, results]) =>
        Object.entries(results).map(([result, value]) => ({
          labels: { namespace, operation, result },
          value,
        })),
      ),
    ),
  );
  metrics.counts(
    'kask_namespace_compared_writes_total',
    'Writes to recently written sessions, by whether they changed the value',
    () =>
      namespaces.flatMap(({ name: namespace, comparedWrites }) =>
        Object.entries(comparedWrites).map(([result, value]) => ({ labels: { namespace, result }, value })),
      ),
  );
  metrics.histogram('kask_namespace_value_bytes', 'Size of the values that clients read and write', () =>
    namespaces.flatMap(({ name: namespace, valueBytes }) =>
      Object.entries(valueBytes).map(([direction, tally]) => ({ labels: { namespace, direction }, tally })),
    ),
  );
  const budgets = namespaces.flatMap(({ name, budget }) => (budget ? [[name, budget.bytesPerSecond]] : []));
  if (budgets.length === 0) return;
  metrics.gauge('kask_namespace_budget_bytes_per_second', 'Write budget of this process, on average', () =>
    samplesBy('namespace', Object.fromEntries(budgets) as Record<string, number>),
  );
}
