import { type Metrics, Tally } from '../metrics/metrics.js';
import {
  type DeleteOptions,
  type ReadOptions,
  type RenewOptions,
  type Row,
  type Session,
  SessionStore,
  type SetOptions,
  type WriteResult,
} from './session-store.js';
import { StorageError, type StorageErrorKind } from './storage-error.js';

type Result = WriteResult['outcome'] | StorageErrorKind | 'error' | 'refused';

/** Counts and times the operations of another store, and rejects those above a concurrency limit. */
export class MeasuredSessionStore extends SessionStore {
  private readonly limit = new ConcurrencyLimit(this.timeoutMs);
  /**
   * Conditional writes wait for each other and for other datacenters. A limit of their own keeps them from blocking the rest.
   * It ignores the timeout, because writes to one contended key time out without any overload.
   */
  private readonly conditionalLimit = new ConcurrencyLimit();
  /** By the name that metrics use. Deletes have no limit: they are few and small, and clients do not repeat a logout. */
  private readonly operations = {
    get: new Operation(this.limit),
    set: new Operation(this.limit),
    touch: new Operation(this.limit),
    delete: new Operation(),
    set_if: new Operation(this.conditionalLimit),
    touch_if: new Operation(this.conditionalLimit),
    delete_if: new Operation(),
  };

  constructor(
    private readonly store: SessionStore,
    metrics: Metrics,
    private readonly timeoutMs: number,
  ) {
    super();
    this.register(metrics);
  }

  get(row: Row, options?: ReadOptions): Promise<Session | undefined> {
    return this.operations.get.run(() => this.store.get(row, options));
  }

  set(row: Row, value: Buffer, options: SetOptions): Promise<WriteResult> {
    const operation = this.operations[options.condition ? 'set_if' : 'set'];
    return operation.run(() => this.store.set(row, value, options));
  }

  renew(row: Row, options: RenewOptions): Promise<WriteResult> {
    const operation = this.operations[options.condition ? 'touch_if' : 'touch'];
    return operation.run(() => this.store.renew(row, options));
  }

  delete(row: Row, options?: DeleteOptions): Promise<WriteResult> {
    const operation = this.operations[options?.condition ? 'delete_if' : 'delete'];
    return operation.run(() => this.store.delete(row, options));
  }

  /** Imports and probes are not measured, because no client waits for them. */
  import(row: Row, session: Session): Promise<void> {
    return this.store.import(row, session);
  }

  probe(): Promise<void> {
    return this.store.probe();
  }

  private register(metrics: Metrics): void {
    const operations = Object.entries(this.operations);
    metrics.counts('kask_storage_operations_total', 'Storage operations by result', () =>
      operations.flatMap(([operation, { results }]) =>
        Object.entries(results).map(([result, value]) => ({ labels: { operation, result }, value })),
      ),
    );
    metrics.histogram(
      'kask_storage_operation_duration_seconds',
      'Duration of storage operations, failed ones included',
      () => operations.map(([operation, { durations }]) => ({ labels: { operation }, tally: durations })),
    );
    metrics.gauge(
      'kask_storage_operations_limit',
      'Concurrent reads and writes allowed; more are rejected. Adapts to the latency of the storage',
      () => this.limit.max,
    );
    metrics.gauge(
      'kask_storage_conditional_writes_limit',
      'Concurrent conditional writes and renewals allowed; more are rejected. Adapts to the latency of the storage',
      () => this.conditionalLimit.max,
    );
  }
}

/** One kind of operation. */
class Operation {
  readonly results: Partial<Record<Result, number>> = {};
  readonly durations = new Tally();

  constructor(private readonly limit?: ConcurrencyLimit) {}

  async run<T extends Session | WriteResult | undefined>(operation: () => Promise<T>): Promise<T> {
    if (this.limit?.isReached) {
      this.count('refused');
      throw new StorageError('unavailable', 'too many storage operations are in progress');
    }
    const start = performance.now();
    let result: Result = 'error';
    this.limit?.begin();
    try {
      const found = await operation();
      result = found ? ('outcome' in found ? found.outcome : 'ok') : 'miss';
      return found;
    } catch (error) {
      if (error instanceof StorageError) result = error.kind;
      throw error;
    } finally {
      const durationMs = performance.now() - start;
      this.limit?.end(durationMs, result === 'unavailable');
      this.count(result);
      this.durations.observe(durationMs / 1000);
    }
  }

  private count(result: Result): void {
    this.results[result] = (this.results[result] ?? 0) + 1;
  }
}

const INITIAL_LIMIT = 1_024;
const MIN_LIMIT = 64;
const MAX_LIMIT = 2_048;
const INCREASE = 1.05;
const DECREASE = 0.8;
/** The limit counts as used from this share on. Latency says little about a limit that is not used. */
const USED_SHARE = 0.9;
/** Even an unused limit falls if the mean duration exceeds this share of the timeout (ADR 0021). */
const TIMEOUT_SHARE = 0.8;
/** The limit is adjusted after at least so much time and so many operations. */
const WINDOW_MS = 100;
const WINDOW_OPERATIONS = 20;
/** An operation is slow if it takes this many times the usual duration; always above the maximum, never below the minimum. */
const SLOW_FACTOR = 2;
const MIN_SLOW_MS = 100;
const MAX_SLOW_MS = 500;
/** Lets the usual duration rise by 1 % a window, so that it follows a storage that has become slower for good. */
const DRIFT = 1.01;

/**
 * Adapts the number of concurrent operations to what the storage sustains. Operations above it would only queue, and all
 * clients would time out (Little's law). A used limit falls while most operations are slow, and rises while they are not. Both
 * steps are factors, because an additive increase takes minutes to recover from an outage.
 */
export class ConcurrencyLimit {
  max = INITIAL_LIMIT;
  private running = 0;
  private mostRunning = 0;
  private windowStart = performance.now();
  private ended = 0;
  private slow = 0;
  private totalMs = 0;
  private wasUnavailable = false;
  private usualMs = MIN_SLOW_MS / SLOW_FACTOR;

  /** `timeoutMs` is the time limit of an operation. Without it, an unused limit never falls. */
  constructor(private readonly timeoutMs = Infinity) {}

  get isReached(): boolean {
    return this.running >= this.max;
  }

  begin(): void {
    this.running++;
    if (this.running > this.mostRunning) this.mostRunning = this.running;
  }

  end(durationMs: number, isUnavailable = false): void {
    this.wasUnavailable ||= isUnavailable;
    this.running--;
    this.ended++;
    this.totalMs += durationMs;
    if (durationMs > Math.min(Math.max(SLOW_FACTOR * this.usualMs, MIN_SLOW_MS), MAX_SLOW_MS)) this.slow++;
    if (this.ended >= WINDOW_OPERATIONS && performance.now() - this.windowStart >= WINDOW_MS) this.adjust();
  }

  private adjust(): void {
    const meanMs = this.totalMs / this.ended;
    this.max = Math.min(Math.max(Math.round(this.nextLimit(meanMs)), MIN_LIMIT), MAX_LIMIT);
    this.usualMs = Math.min(this.usualMs * DRIFT, meanMs);
    this.windowStart = performance.now();
    this.ended = this.slow = this.totalMs = 0;
    this.wasUnavailable = false;
    this.mostRunning = this.running;
  }

  private nextLimit(meanMs: number): number {
    const { max, mostRunning } = this;
    const areMostSlow = this.slow * 2 > this.ended;
    if (meanMs > this.timeoutMs * TIMEOUT_SHARE) return Math.min(max, mostRunning) * DECREASE;
    if (mostRunning >= max * USED_SHARE) return max * (areMostSlow ? DECREASE : INCREASE);
    // Operations also end fast while the storage is unavailable.
    if (areMostSlow || this.wasUnavailable || max >= INITIAL_LIMIT) return max;
    return Math.min(max * INCREASE, INITIAL_LIMIT);
  }
}
