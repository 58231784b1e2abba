import type { Counter, Gauge } from 'prom-client';
import { stub } from '../../../../test/harness/stub.js';
import { Actor, Clock } from '../../../../test/simulation/model/clock.js';
import { Random } from '../../../../test/simulation/model/random.js';
import { Settings } from '../../../config/settings.js';
import { type QueuedRequest, LoadSheddingService, NoSlotError } from './load-shedding.service.js';
import { StorageError } from '../storage-error.js';
import { storageTimeoutMs } from '../storage-timeout.js';

const SETTINGS = new Settings();
const TIMEOUT_MS = storageTimeoutMs(SETTINGS);
const POD = { seconds: 12, perSecond: 110 };

interface Phase {
  seconds: number;
  perSecond: number;
  /** The requests a second that the storage executes, also if they have timed out. */
  capacity?: number;
  /** In addition to the time in the queue of the storage. The requests take these in turn. */
  latenciesMs?: number[];
  request?: Partial<QueuedRequest>;
}

/**
 * Runs the phases under virtual time. `served` counts the answers within a second, and `started` all
 * requests, of the last phase.
 */
async function run(phases: Phase[], processes = 1) {
  const [clock, actor] = [new Clock(), new Actor(true)];
  const counts = { started: 0, served: 0, rejected: 0, unavailable: 0 };
  const metric = {
    inc: ({ result }: { result: 'rejected' }) => counts[result]++,
    set: () => undefined,
  } as never;
  const services: LoadSheddingService[] = [];
  let [at, busyUntil] = [0, 0];
  const send = (phase: Phase, i: number): Promise<void> => {
    const { capacity = Infinity, latenciesMs = [10], request } = phase;
    const [sentAt, isCounted] = [clock.now, phase === phases.at(-1)];
    const deadline = sentAt + TIMEOUT_MS;
    const service = (services[i % processes] ??= new LoadSheddingService(SETTINGS, metric, metric));
    return service.run({ operation: 'get', deadline, ...request }, async () => {
      if (isCounted) counts.started++;
      busyUntil = Math.max(busyUntil, clock.now) + 1_000 / capacity;
      const endsAt = busyUntil + latenciesMs[i % latenciesMs.length]!;
      await new Promise((resolve) => setTimeout(resolve, Math.min(endsAt, deadline) - clock.now));
      if (endsAt > deadline) throw new StorageError('timeout', 'late');
      if (isCounted && endsAt - sentAt <= 1_000) counts.served++;
    });
  };
  for (const phase of phases)
    for (let i = 0; i < phase.seconds * phase.perSecond; i++, at += 1_000 / phase.perSecond)
      clock.after(at, actor, () => void send(phase, i).catch(() => undefined));
  const end = clock.after(at + TIMEOUT_MS, actor, () => end.clear());
  await clock.runUntil(() => !end.run, new Random(1));
  return counts;
}

describe.each<[string, Phase[]]>([
  ['a new process', []],
  ['a running process', [POD]],
])('%s', (_, before) => {
  it.each<[string, Partial<Phase>]>([
    [
      '500 requests arrive at once',
      { seconds: 0.001, perSecond: 500_000, capacity: 1_000, latenciesMs: [50] },
    ],
    ['the load steps up tenfold', { seconds: 4, perSecond: 1_100, capacity: 1_500, latenciesMs: [120] }],
    ['3 % take a second', { latenciesMs: [1_000, ...Array<number>(32).fill(10)] }],
    ['a third times out', { latenciesMs: [Infinity, 60, 60] }],
    ['half time out', { latenciesMs: [Infinity, 60] }],
    ['all take 400 ms', { latenciesMs: [400] }],
    ['all take 800 ms', { latenciesMs: [800] }],
    ['all take 1,100 ms', { latenciesMs: [1_100] }],
  ])('rejects nothing if %s', async (_, phase) => {
    expect(await run([...before, { ...POD, ...phase }])).toMatchObject({ rejected: 0, unavailable: 0 });
  });
});

it.each([
  { capacity: 500, perSecond: 1_500, processes: 1 },
  { capacity: 80, perSecond: 100, processes: 1 },
  { capacity: 300, perSecond: 900, processes: 1, latenciesMs: [150] },
  { capacity: 100, perSecond: 135, processes: 8 },
  { capacity: 100, perSecond: 330, processes: 8 },
])('serves nearly the capacity within a second in a lasting overload: %j', async (load) => {
  const { served, rejected } = await run(
    [
      { ...load, seconds: 20 },
      { ...load, seconds: 10 },
    ],
    load.processes,
  );
  expect(served / 10).toBeGreaterThan(0.9 * load.capacity);
  expect(rejected).toBeGreaterThan(0);
});

it.each<[string, Partial<Phase>]>([
  ['a pause', { latenciesMs: [Infinity] }],
  ['a surge', { perSecond: 1_000, capacity: 200 }],
])('serves all requests of a storage that answers in 600 ms, ten seconds after %s', async (_, trouble) => {
  const slow = { ...POD, seconds: 15, latenciesMs: [600] };
  const { served } = await run([
    slow,
    { ...slow, seconds: 3, ...trouble },
    { ...slow, seconds: 10 },
    { ...slow, seconds: 2 },
  ]);
  expect(served).toBe(2 * POD.perSecond);
});

it('counts no request of an outage as rejected, and serves a tenfold load after it', async () => {
  const outage = { ...POD, latenciesMs: [Infinity] };
  const counts = await run([POD, outage, { ...POD, seconds: 3 }, { seconds: 1, perSecond: 1_000 }]);
  expect(counts).toMatchObject({ rejected: 0, served: 1_000 });
  expect(counts.unavailable).toBeGreaterThan(0);
});

it.each([
  ['values', { valueBytes: 1024 * 1024 }],
  ['heads', { caller: { budgetedBytes: 1024 * 1024, isClosed: false } }],
])('lets at most 4 MiB of %s wait', async (_, request) => {
  const burst = { seconds: 0.001, perSecond: 200_000 };
  const large = [burst, { ...burst, request }];
  expect(await run([...large, POD, ...large])).toMatchObject({ started: 2 * 4 });
  expect(await run([...large, { ...burst }])).toMatchObject({ served: 200 });
});

it('lets more than 4 MiB of small values wait', async () => {
  const burst = { seconds: 0.001, perSecond: 1_000_000, request: { valueBytes: 8_000 } };
  expect(await run([burst])).toMatchObject({ started: 1_000 });
});

it('lets large values wait again after others have waited in vain', async () => {
  const large = { seconds: 0.001, perSecond: 4_000, request: { valueBytes: 1024 * 1024 } };
  const burst = { seconds: 0.001, perSecond: 200_000 };
  const hangingBurst = { ...burst, latenciesMs: [Infinity] };
  expect(await run([hangingBurst, large, POD, burst, large])).toMatchObject({ served: 4 });
});

it('runs at most 2,048 requests while the storage hangs', async () => {
  const busy = { seconds: 2, perSecond: 3_000 };
  const { started } = await run([
    { ...busy, seconds: 8 },
    { ...busy, seconds: 1, latenciesMs: [Infinity] },
  ]);
  expect(started).toBeLessThanOrEqual(2_048);
});

describe('the kinds of work', () => {
  const KINDS = ['delete', 'inUse', 'get', 'set', 'everywhere'] as const;
  type Kind = (typeof KINDS)[number];
  let service: LoadSheddingService;
  let results: jest.Mock;
  let limitGauge: jest.Mock;

  beforeEach(() => {
    jest.useFakeTimers();
    start(SETTINGS);
  });
  function start(settings: Settings): void {
    [results, limitGauge] = [jest.fn(), jest.fn()];
    service = new LoadSheddingService(
      settings,
      stub<Counter>({ inc: results }),
      stub<Gauge>({ set: limitGauge }),
    );
  }

  afterEach(() => jest.useRealTimers());

  function submit(kind: Kind, execute: () => Promise<unknown>): Promise<unknown> {
    const deadline = performance.now() + TIMEOUT_MS;
    if (kind === 'get' || kind === 'set') return service.run({ operation: kind, deadline }, execute);
    if (kind !== 'delete') return service.runRepeat(kind, execute);
    return service.runDelete(deadline, execute);
  }

  /** Takes all slots with work of one kind, and returns the functions that end each piece with an answer. */
  function occupy(kind: Kind): (() => void)[] {
    const ends: (() => void)[] = [];
    while (service.hasFreeSlot) void submit(kind, () => new Promise<void>((resolve) => ends.push(resolve)));
    return ends;
  }

  /** Submits work that hangs once it starts. Its `state` shows what has become of it. */
  function watch(kind: Kind): { state: string } {
    const work = { state: 'waits' };
    const execute = () => new Promise(() => (work.state = 'runs'));
    submit(kind, execute).catch(() => (work.state = 'rejected'));
    return work;
  }

  const pass = (ms: number) => jest.advanceTimersByTimeAsync(ms);

  it.each(KINDS)('all start at once while work of the kind %s hangs in every slot', (hanging) => {
    for (let i = 0; i < 2_000; i++)
      submit(hanging, () => new Promise(() => undefined)).catch(() => undefined);
    const others = KINDS.filter((kind) => kind !== hanging);
    const started: Kind[] = [];
    for (const kind of others) void submit(kind, () => Promise.resolve(started.push(kind)));
    expect(started).toEqual(others);
  });

  it('report whether a delete has waited for its slot', async () => {
    const waits: boolean[] = [];
    const execute = ({ hasWaited }: { hasWaited: boolean }) => Promise.resolve(waits.push(hasWaited));
    const deadline = performance.now() + TIMEOUT_MS;
    let immediate = 0;
    for (; service.hasFreeSlot; immediate++) void service.runDelete(deadline, execute);
    await service.runDelete(deadline, execute);
    expect(waits).toEqual([...Array<boolean>(immediate).fill(false), true]);
  });

  it('leave connections for further logouts while the storage hangs', () => {
    const settings = new Settings();
    settings.limits.connections = 40;
    start(settings);
    const hanging = { get: 0, delete: 0 };
    for (const kind of ['get', 'delete'] as const)
      for (let i = 0; i < 40; i++)
        submit(kind, () => new Promise(() => hanging[kind]++)).catch(() => undefined);
    expect(hanging).toEqual({ get: 36, delete: 2 });
  });

  it('share an overloaded storage: deletes get the most, then reads, writes and remote repeats', async () => {
    const served = { delete: 0, inUse: 0, get: 0, set: 0, everywhere: 0 };
    let busyUntil = 0;
    const execute = (kind: Kind) => {
      served[kind]++;
      busyUntil = Math.max(busyUntil, performance.now()) + 10;
      return new Promise((resolve) => setTimeout(resolve, busyUntil - performance.now()));
    };
    for (let i = 0; i < 1_000; i++) {
      for (const kind of KINDS) submit(kind, () => execute(kind)).catch(() => undefined);
      await jest.advanceTimersByTimeAsync(10);
    }
    const counts = [served.delete + served.inUse, served.get, served.set, served.everywhere];
    expect(counts).toEqual([...counts].sort((a, b) => b - a));
    expect(served.everywhere).toBeGreaterThan(10);
  });

  it.each([
    { readsPerWrite: 1, next: 'get' },
    { readsPerWrite: 5, next: 'set' },
  ])('get a free slot if they use the least of their share: %j', async ({ readsPerWrite, next }) => {
    const ends: (() => void)[] = [];
    const execute = () => new Promise<void>((resolve) => ends.push(resolve));
    for (let i = 0; service.hasFreeSlot; i++) void submit(i % (readsPerWrite + 1) ? 'get' : 'set', execute);
    const started: Kind[] = [];
    for (const kind of ['get', 'set'] as const) void submit(kind, () => Promise.resolve(started.push(kind)));
    expect(started).toEqual([]);
    ends[0]!();
    await pass(0);
    expect(started[0]).toBe(next);
  });

  it('are not rejected after more requests than there are connections have ended', async () => {
    for (let i = 0; i < 5_000; i++) await submit('get', () => Promise.resolve());
    expect(watch('get').state).toBe('runs');
  });

  it.each([
    ['delete', 0.45],
    ['get', 0.75],
  ] as const)('wait for a share of their time: %s, %d', async (kind, share) => {
    occupy(kind);
    const work = watch(kind);
    await pass(share * TIMEOUT_MS - 2);
    expect(work.state).toBe('waits');
    await pass(2);
    expect(work.state).toBe('rejected');
  });

  it('wait as long as usual after a rejection if the storage does not answer, as in a pause', async () => {
    occupy('get');
    watch('get');
    await pass(0.75 * TIMEOUT_MS);
    const work = watch('get');
    await pass(0.5 * TIMEOUT_MS);
    expect(work.state).toBe('waits');
  });

  it('do not start if their turn comes after their deadline, as after a pause of the process', async () => {
    const ends = occupy('get');
    const work = watch('get');
    const clock = jest.spyOn(performance, 'now').mockReturnValue(performance.now() + TIMEOUT_MS);
    for (const end of ends) end();
    await pass(0);
    clock.mockRestore();
    expect(work.state).toBe('rejected');
  });

  it('do not start if they are reads whose client has disconnected', async () => {
    const execute = jest.fn();
    const caller = { isClosed: true, budgetedBytes: 0 };
    const read = service.run({ operation: 'get', deadline: performance.now() + TIMEOUT_MS, caller }, execute);
    await expect(read).rejects.toThrow('the client has disconnected');
    expect(execute).not.toHaveBeenCalled();
  });

  it('can wait if they are reads, although waiting writes occupy half of the connections', async () => {
    const settings = new Settings();
    settings.limits.connections = 1_000;
    start(settings);
    occupy('get');
    const writes = Array.from({ length: 500 }, () => watch('set'));
    const read = watch('get');
    await pass(0);
    expect([writes.at(-1), read]).toEqual([{ state: 'rejected' }, { state: 'waits' }]);
  });

  it('are rejected at once if 1,024 of their kind wait', async () => {
    occupy('get');
    const reads = Array.from({ length: 1_025 }, () => watch('get'));
    await pass(0);
    expect(reads.slice(-2)).toEqual([{ state: 'waits' }, { state: 'rejected' }]);
  });

  it('start in the order of arrival, but the newest first after a rejection', async () => {
    const started: number[] = [];
    const enqueue = (i: number) => submit('get', () => Promise.resolve(started.push(i))).catch(() => 0);
    for (const count of [3, 1_025]) {
      const ends = occupy('get');
      const reads = Array.from({ length: count }, (_, i) => enqueue(i));
      for (const end of ends) end();
      await Promise.all(reads);
    }
    expect(started.slice(0, 5)).toEqual([0, 1, 2, 1_023, 1_022]);
  });

  it('get fewer slots in a surge of arrivals, and the gauge shows the limit', async () => {
    const [[usual]] = limitGauge.mock.calls as [[number]];
    for (let i = 0; i < 600; i++) await submit('get', () => pass(100));
    const [quiet] = limitGauge.mock.lastCall as [number];
    expect(quiet).toBeLessThan(usual);
    expect(occupy('get').length).toBeLessThan(quiet);
  });

  it('leave most slots to requests if they are repeats for other datacenters', () => {
    const repeats = Array.from({ length: 100 }, () => watch('everywhere'));
    expect(repeats.filter(({ state }) => state === 'runs').length).toBeLessThan(10);
  });

  it('are counted here only if they do not reach the store, which counts all others', async () => {
    const failure = new StorageError('unavailable', 'no quorum');
    await expect(submit('get', () => Promise.reject(failure))).rejects.toBe(failure);
    occupy('set');
    await Promise.all([expect(submit('set', jest.fn())).rejects.toThrow(NoSlotError), pass(TIMEOUT_MS)]);
    expect(results.mock.calls).toEqual([[{ operation: 'set', result: 'unavailable' }]]);
  });
});
