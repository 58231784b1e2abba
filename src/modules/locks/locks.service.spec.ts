import * as fc from 'fast-check';
import type { Counter, Gauge } from 'prom-client';
import { stub } from '../../../test/harness/stub.js';
import { type NamespaceConfig } from '../../config/namespaces/namespaces.js';
import { Settings } from '../../config/settings.js';
import type { LimitsService } from '../limits/limits.service.js';
import { type Claim, ClaimStore } from '../storage/claim.store.js';
import { LoadSheddingService } from '../storage/load-shedding/load-shedding.service.js';
import { RequestContextService } from '../storage/request-context.service.js';
import type { SessionRepository } from '../storage/session.repository.js';
import { type Row, rowId } from '../storage/session.store.js';
import { StorageError } from '../storage/storage-error.js';
import { TimestampsService } from '../storage/timestamps.service.js';
import { LockedError, LockLostError } from './lock-errors.js';
import { LockQueues } from './lock-queues.js';
import { LockReleases } from './lock-releases.js';
import { LocksService } from './locks.service.js';

jest.mock('node:timers/promises', () => ({ setTimeout: (ms: number) => sleep(ms) }));

const namespace = stub<NamespaceConfig>({ name: 'other' });
const PAUSED = new StorageError('timeout', 'paused');

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** What happens to one statement. One that fails is applied all the same, perhaps long afterwards. */
interface Fate {
  beforeMs: number;
  afterMs: number;
  fails?: boolean;
}

/** Keeps the claim with the latest version in each slot, as Cassandra does. A delete wins a tie. */
class ModelStore extends ClaimStore {
  readonly slots = new Map<string, { claim: Claim; expiresAt: number }>();
  statements = 0;
  isDown = false;
  fate = (): Fate => ({ beforeMs: 1, afterMs: 1 });

  list(row: Row): Promise<Claim[]> {
    return this.execute(() =>
      [...this.slots.values()]
        .filter(({ claim, expiresAt }) => rowId(claim.row) === rowId(row) && expiresAt > performance.now())
        .map(({ claim, expiresAt }) => ({
          ...claim,
          row,
          ttlSeconds: Math.ceil((expiresAt - performance.now()) / 1_000),
        })),
    );
  }

  put(claim: Claim): Promise<void> {
    return this.execute(() => this.write(claim, claim.ttlSeconds));
  }

  remove(claim: Claim): Promise<void> {
    return this.execute(() => this.write(claim, 0));
  }

  private write(claim: Claim, ttlSeconds: number): void {
    const id = `${rowId(claim.row)} ${claim.slot}`;
    const stored = this.slots.get(id)?.claim.version ?? 0;
    if (claim.version > stored || (claim.version === stored && ttlSeconds === 0))
      this.slots.set(id, { claim, expiresAt: performance.now() + ttlSeconds * 1_000 });
  }

  private async execute<T>(apply: () => T): Promise<T> {
    this.statements++;
    if (this.isDown) throw PAUSED;
    const { beforeMs, afterMs, fails } = this.fate();
    const applied = sleep(beforeMs).then(apply);
    const result = fails ? undefined : await applied;
    await sleep(afterMs);
    if (fails) throw PAUSED;
    return result!;
  }
}

let store: ModelStore;
let tokens = 0;

/** A process of Kask. Its sessions have a row in each of the tables. */
function startProcess({ tables = ['kask.values'], connections = 4_000 } = {}) {
  const settings = new Settings();
  settings.limits.connections = connections;
  const timestamps = new TimestampsService();
  const contexts = new RequestContextService(settings, timestamps);
  const metric = stub<Counter & Gauge>({ inc: () => undefined, set: () => undefined });
  const shedding = new LoadSheddingService(settings, metric, metric);
  const locks = new LocksService(
    store,
    stub<SessionRepository>({
      findRows: ({ key }) => Promise.resolve(tables.map((table) => ({ table, key }))),
    }),
    stub<LimitsService>({ useMetadata: (_, attempt) => attempt() }),
    new LockQueues(shedding),
    new LockReleases(shedding, contexts),
    timestamps,
    settings,
  );
  const request = (key: string) => ({ key, namespace, context: contexts.create() });
  const ask = async ({ key = 'key', token = `${++tokens}`, leaseSeconds = 3_600, waits = true } = {}) => {
    await locks.acquire(request(key), { token, leaseSeconds, waits }, () => Promise.resolve());
    return { key, namespace, token };
  };
  /** Asks until it has the lock, always with the same token. */
  const lock = async (token = `${++tokens}`): ReturnType<typeof ask> =>
    ask({ token }).catch((error: unknown) => {
      if (error instanceof LockedError || error === PAUSED) return sleep(1).then(() => lock(token));
      throw error;
    });
  return { locks, shedding, request, ask, lock };
}

/** Lets time pass until the promise has settled. Fails long before a lease of an hour ends. */
async function settle<T>(promise: Promise<T>): Promise<T> {
  let isSettled = false;
  void Promise.allSettled([promise]).then(() => (isSettled = true));
  for (let steps = 0; !isSettled; steps++) {
    if (steps > 6_000) throw new Error('not settled within a minute');
    await jest.advanceTimersByTimeAsync(10);
  }
  return promise;
}

beforeEach(() => {
  jest.useFakeTimers();
  store = new ModelStore();
});
afterEach(() => jest.useRealTimers());

describe('among processes', () => {
  const ms = fc.integer({ min: 0, max: 12 });
  const fates = fc.array(
    fc.oneof(
      { weight: 12, arbitrary: fc.record({ beforeMs: ms, afterMs: ms }) },
      fc.record({ beforeMs: fc.integer({ min: 0, max: 200 }), afterMs: ms, fails: fc.constant(true) }),
    ),
    { minLength: 40, maxLength: 150, size: 'max' },
  );
  const process = fc.integer({ min: 0, max: 2 });
  const pages = fc.array(fc.record({ startMs: ms, workMs: ms, locker: process, releaser: process }), {
    minLength: 2,
    maxLength: 6,
  });

  it('one client at a time has the lock, and none waits for a lease, however statements are delayed or fail', () =>
    fc.assert(
      fc.asyncProperty(fates, pages, async ([...fates], pages) => {
        store = new ModelStore();
        store.fate = () => fates.shift() ?? { beforeMs: 1, afterMs: 1 };
        const processes = [startProcess(), startProcess(), startProcess()];
        let holders = 0;
        const run = async ({ startMs, workMs, locker, releaser }: (typeof pages)[number]) => {
          await sleep(startMs);
          const held = await processes[locker]!.lock();
          expect(++holders).toBe(1);
          await sleep(workMs);
          holders--;
          processes[releaser]!.locks.releaseInBackground(held);
        };
        await settle(Promise.all(pages.map(run)));
      }),
      { seed: 1, numRuns: 150, endOnFailure: true },
    ));

  it('clients get the lock in the order of their arrival, soon after each other', async () => {
    const [near, far] = [startProcess(), startProcess()];
    const first = await settle(near.ask());
    const order: number[] = [];
    const pages = [];
    for (const [i, kask] of [far, near, far, near].entries()) {
      pages.push(kask.ask().then((held) => (order.push(i), sleep(30).then(() => kask.locks.release(held)))));
      await jest.advanceTimersByTimeAsync(50);
    }
    await settle(Promise.all([near.locks.release(first), ...pages]));
    expect(order).toEqual([0, 1, 2, 3]);
    expect(performance.now()).toBeLessThan(600);
  });

  it.each([
    [['old'], ['new', 'old']],
    [['new', 'old'], ['old']],
    [['new', 'old'], ['new']],
    [['new'], ['new', 'old']],
  ])('during a move, a lock with the tables %j excludes one with %j', async (mine, theirs) => {
    const [holder, other] = [startProcess({ tables: mine }), startProcess({ tables: theirs })];
    await settle(holder.ask());
    await expect(settle(other.ask())).rejects.toThrow(LockedError);
  });

  it('a session that polls keeps at most two rows for each process', async () => {
    const processes = [startProcess(), startProcess()];
    const poll = async ({ lock, locks }: (typeof processes)[number]) => {
      for (let i = 0; i < 50; i++) await locks.release(await lock());
    };
    await settle(Promise.all(processes.map(poll)));
    expect(store.slots.size).toBe(4);
  });
});

describe('a request', () => {
  it('waits for a second, with a few dozen statements for a whole burst', async () => {
    const kask = startProcess();
    await settle(kask.ask());
    const start = performance.now();
    const results = await settle(Promise.allSettled(Array.from({ length: 32 }, () => kask.ask())));
    expect(results).toEqual(Array(32).fill({ status: 'rejected', reason: new LockedError(true) }));
    expect(performance.now() - start).toBeGreaterThanOrEqual(1_000);
    expect(performance.now() - start).toBeLessThan(1_150);
    expect(store.statements).toBeLessThan(50);
  });

  it('that is not to wait is refused after one read', async () => {
    const kask = startProcess();
    await settle(kask.ask());
    const { statements } = store;
    await expect(settle(kask.ask({ waits: false }))).rejects.toMatchObject({ hasWaited: true });
    expect(store.statements).toBe(statements + 1);
  });

  it('tries at once after a release through its own process', async () => {
    const kask = startProcess();
    const first = await settle(kask.ask());
    const lockedAt = kask.ask().then(() => performance.now());
    await jest.advanceTimersByTimeAsync(730);
    const releasedAt = await settle(kask.locks.release(first).then(() => performance.now()));
    expect((await settle(lockedAt)) - releasedAt).toBeLessThanOrEqual(8);
  });

  it('begins its attempts when the one before it has the lock, which another process may release', async () => {
    const [kask, other] = [startProcess(), startProcess()];
    const first = kask.ask().then((held) => other.locks.release(held));
    await settle(Promise.all([first, kask.ask()]));
    expect(performance.now()).toBeLessThan(100);
  });

  it('is refused at once in a flood on its key, which leaves other keys alone', async () => {
    const kask = startProcess();
    await settle(kask.ask());
    const flood = Promise.allSettled(Array.from({ length: 32 }, () => kask.ask()));
    await expect(kask.ask()).rejects.toMatchObject({ hasWaited: false });
    const held = await settle(kask.ask({ key: 'other' }));
    const next = kask.ask({ key: 'other' });
    await settle(Promise.all([sleep(20).then(() => kask.locks.release(held)), next, flood]));
  });

  it('does not wait if half of the connections do, and leaves room for a read', async () => {
    const kask = startProcess({ connections: 10 });
    await settle(kask.ask());
    const results = Promise.all(
      Array.from({ length: 9 }, () => kask.ask().catch((error: LockedError) => error)),
    );
    await jest.advanceTimersByTimeAsync(100);
    expect(kask.shedding.lockWaiters).toBe(5);
    const read = kask.shedding.run({ operation: 'get', deadline: Infinity }, () => Promise.resolve('read'));
    expect(await read).toBe('read');
    expect((await settle(results)).filter((each) => 'hasWaited' in each && !each.hasWaited)).toHaveLength(4);
    expect(kask.shedding.lockWaiters).toBe(0);
  });

  it('does not count a claim that the store has not kept, as after a fallback', async () => {
    const kask = startProcess();
    jest.spyOn(store, 'put').mockResolvedValue();
    await expect(settle(kask.ask())).rejects.toThrow(LockedError);
  });

  it('gets the lock again after the clock was set back', async () => {
    const kask = startProcess();
    await settle(kask.locks.release(await settle(kask.ask())));
    jest.setSystemTime(Date.now() - 60_000);
    await expect(settle(kask.ask())).resolves.toBeDefined();
  });

  it('that is repeated by the holder does not wait behind other clients', async () => {
    const [near, far] = [startProcess(), startProcess()];
    const held = await settle(near.ask());
    const waiting = far.ask().catch(() => undefined);
    await jest.advanceTimersByTimeAsync(50);
    await expect(settle(near.ask({ ...held, waits: false }))).resolves.toEqual(held);
    await settle(waiting);
  });

  it('that fails leaves the lock of its repeat at another process', async () => {
    const [slow, quick] = [startProcess(), startProcess()];
    const lease = { token: 'same', leaseSeconds: 30, waits: true };
    const abandoned = slow.locks.acquire(slow.request('key'), lease, async () => {
      await quick.ask(lease);
      throw PAUSED;
    });
    await expect(settle(abandoned)).rejects.toBe(PAUSED);
    await expect(settle(slow.ask())).rejects.toThrow(LockedError);
  });
});

describe('a write', () => {
  it('times out before the lease ends, and is refused in its last second', async () => {
    const kask = startProcess();
    const held = await settle(kask.ask({ leaseSeconds: 3 }));
    const [{ expiresAt } = { expiresAt: NaN }] = store.slots.values();
    await jest.advanceTimersByTimeAsync(1_900);
    const { context } = await settle(kask.locks.verify(kask.request('key'), held));
    expect(context.deadline).toBeLessThanOrEqual(expiresAt);
    await jest.advanceTimersByTimeAsync(100);
    await expect(settle(kask.locks.verify(kask.request('key'), held))).rejects.toThrow(LockLostError);
  });

  it('learns from a second check that its lock has been released', async () => {
    const kask = startProcess();
    const held = await settle(kask.ask());
    const { lock } = await settle(kask.locks.verify(kask.request('key'), held));
    await settle(kask.locks.release(held));
    await expect(settle(lock!.verifyAgain())).rejects.toThrow(LockLostError);
  });

  it('is refused for a client that only waits', async () => {
    const kask = startProcess();
    await settle(kask.ask());
    const waiting = kask.ask({ token: 'waits' }).catch(() => undefined);
    await jest.advanceTimersByTimeAsync(20);
    const verified = kask.locks.verify(kask.request('key'), { key: 'key', namespace, token: 'waits' });
    await expect(settle(verified)).rejects.toThrow(LockLostError);
    await settle(waiting);
  });
});

describe('a failed release', () => {
  it('is repeated when the storage is back', async () => {
    const kask = startProcess();
    const held = await settle(kask.ask());
    store.isDown = true;
    await expect(kask.locks.release(held)).rejects.toBe(PAUSED);
    await jest.advanceTimersByTimeAsync(20_000);
    store.isDown = false;
    await expect(settle(startProcess().ask())).resolves.toBeDefined();
  });

  it('waits outside the queue of pending deletes while the storage hangs', async () => {
    const kask = startProcess();
    const held = await settle(kask.ask());
    const queued = jest.spyOn(kask.shedding, 'runRepeat');
    store.fate = () => ({ beforeMs: 2_000, afterMs: 0 });
    for (let i = 0; i < 1_000; i++)
      kask.locks.releaseInBackground({ key: `${i}`, namespace, token: 'token' });
    kask.locks.releaseInBackground(held);
    await jest.advanceTimersByTimeAsync(1_000);
    expect(queued).toHaveBeenCalledTimes(256);
    store.fate = () => ({ beforeMs: 1, afterMs: 1 });
    await settle(kask.lock());
  });

  it('costs a bounded number of statements in an outage, and is given up after 30 seconds', async () => {
    const kask = startProcess();
    store.isDown = true;
    for (let i = 0; i < 1_000; i++)
      kask.locks.releaseInBackground({ key: `${i}`, namespace, token: 'token' });
    await jest.advanceTimersByTimeAsync(1_000);
    expect(store.statements).toBeLessThan(1_400);
    await jest.advanceTimersByTimeAsync(30_000);
    const { statements } = store;
    await jest.advanceTimersByTimeAsync(5_000);
    expect(store.statements).toBe(statements);
  });
});
