import { register } from 'prom-client';
import { cassandraModule } from '../../../../test/harness/cassandra/cassandra-module.js';
import { rowOf } from '../../../../test/harness/stored-sessions.js';
import { type Condition, OK, UNMET, type WriteResult } from '../session-store.js';
import { StorageError } from '../storage-error.js';
import { CassandraService } from './cassandra.service.js';
import { ConditionalWrites } from './conditional-writes.js';
import type { TransactionRequest, TransactionResult } from './lightweight-transaction.js';
import type { SessionRow, StatementRequest } from './statements.js';

const [A, B, C] = ['a', 'b', 'c'].map((text) => Buffer.from(text)) as [Buffer, Buffer, Buffer];
const KEY = 'race:key';
const isIn =
  (...expected: Buffer[]): Condition =>
  (value) =>
    expected.some((each) => each.equals(value));

/** A cluster whose replicas agree on `value`. */
class SimulatedCluster {
  timeoutMs = 2_000;
  readonly statements: string[] = [];
  value: Buffer | undefined;
  /** The result of a plain read, if it differs. */
  stale: { value: Buffer | undefined } | undefined;
  error: StorageError | undefined;
  beforeTransaction: () => void = () => undefined;

  run({ statement }: StatementRequest): Promise<SessionRow | undefined> {
    this.statements.push(statement);
    return Promise.resolve(this.stale ?? { value: this.value });
  }

  async runConditional({ statement, values }: TransactionRequest): Promise<TransactionResult> {
    this.statements.push(statement);
    await new Promise((resolve) => setTimeout(resolve, 2));
    this.beforeTransaction();
    if (this.error) throw this.error;
    const { value } = this;
    if (statement === 'getSerial') return { isApplied: false, value };
    const compared = (values.at(-1) as Buffer | null) ?? undefined;
    const isEqual = compared === value || (compared !== undefined && value?.equals(compared) === true);
    const isApplied = isEqual !== statement.endsWith('NotEqual');
    if (isApplied) this.value = statement.startsWith('delete') ? undefined : (values[1] as Buffer);
    return { isApplied, value: isApplied ? undefined : value };
  }
}

describe('ConditionalWrites', () => {
  let cluster: SimulatedCluster;
  let writes: ConditionalWrites;

  beforeEach(async () => {
    cluster = new SimulatedCluster();
    const module = await cassandraModule().overrideProvider(CassandraService).useValue(cluster).compile();
    writes = module.get(ConditionalWrites);
  });

  const set = (condition: Condition, value = C): Promise<WriteResult> =>
    writes.set(rowOf(KEY), value, { condition, ttlSeconds: 60 });

  it.each<[Condition, string[]]>([
    ['any', ['updateIfNotEqual']],
    ['absent', ['updateIfEqual']],
    ['present', ['updateIfNotEqual']],
    [isIn(A), ['get', 'updateIfEqual']],
  ])('executes no more statements than needed: %s', async (condition, statements) => {
    if (condition !== 'absent') cluster.value = A;
    expect(await set(condition)).toBe(OK);
    expect(cluster.statements).toEqual(statements);
  });

  it.each([
    ['does not meet', undefined, A, OK, ['get', 'getSerial', 'updateIfEqual']],
    ['meets', A, B, UNMET, ['get', 'updateIfEqual']],
  ])('checks a stale read that %s the condition', async (_, stale, value, result, statements) => {
    Object.assign(cluster, { value, stale: { value: stale } });
    expect(await set(isIn(A))).toBe(result);
    expect(cluster.statements).toEqual(statements);
  });

  it('evaluates the condition again if the value has changed in the meantime', async () => {
    cluster.value = A;
    cluster.beforeTransaction = () => {
      if (cluster.value === A) cluster.value = B;
    };
    expect(await set(isIn(A, B))).toBe(OK);
    expect(cluster.statements).toEqual(['get', 'updateIfEqual', 'updateIfEqual']);
  });

  it('answers most of many concurrent creations from the result of another one', async () => {
    const results = await Promise.all(Array.from({ length: 100 }, () => set('absent')));
    expect(results.filter((result) => result === OK)).toHaveLength(1);
    expect(cluster.statements.length).toBeLessThanOrEqual(2);
  });

  it('does not use a result from before the request', async () => {
    cluster.value = A;
    expect(await set('absent')).toBe(UNMET);
    cluster.value = undefined;
    expect(await set('absent')).toBe(OK);
  });

  it('continues with the next write after a failure', async () => {
    cluster.error = new StorageError('timeout', 'late');
    const [first, second] = [set('absent'), set('absent')];
    await expect(first).rejects.toBe(cluster.error);
    cluster.error = undefined;
    expect(await second).toBe(OK);
  });

  it('rejects writes when 256 to the same key are waiting', async () => {
    cluster.timeoutMs = 60_000;
    const results = await Promise.allSettled(Array.from({ length: 300 }, () => set('any')));
    const rejected = results.filter(({ status }) => status === 'rejected');
    expect(rejected).toHaveLength(44);
    expect(rejected[0]).toMatchObject({ reason: { kind: 'unavailable' } });
    expect(await set('any')).toBe(OK);
  });

  it('starts no transaction after the deadline', async () => {
    cluster.timeoutMs = 0;
    await expect(set('absent')).rejects.toMatchObject({ kind: 'unavailable' });
    expect(cluster.statements).toEqual([]);
  });

  it('counts the outcomes, from 0', async () => {
    const name = 'kask_cassandra_conditional_writes_total';
    const counts = async (): Promise<number[]> =>
      (await register.getSingleMetric(name)!.get()).values.map(({ value }) => value);
    expect(await counts()).toEqual([0, 0, 0, 0, 0]);
    await set('absent');
    await set('absent');
    cluster.error = new StorageError('timeout', 'late');
    await set('any').catch(() => undefined);
    const metrics = await register.getSingleMetricAsString(name);
    for (const outcome of ['applied', 'unmet', 'unknown'])
      expect(metrics).toContain(`{outcome="${outcome}"} 1`);
  });
});
