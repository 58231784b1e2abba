import { StorageError } from '../../storage-error.js';
import { DatacenterDownError } from '../cassandra-errors.js';
import { DatacenterFallback } from './datacenter-fallback.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const LATE = new StorageError('timeout', 'late');

let down: Set<string>;
/** Datacenters whose probes time out. */
let slow: Set<string>;
let changes: string[];
let fallback: DatacenterFallback;

function executeIn(datacenter: string): Promise<string> {
  if (!down.has(datacenter)) return Promise.resolve(datacenter);
  return Promise.reject(new DatacenterDownError(`${datacenter} is down`, new Error()));
}

const execute = (): Promise<string> => fallback.execute(executeIn);
const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);

async function localOutage(ms: number): Promise<void> {
  down.add('eqiad');
  expect(await execute()).toBe('codfw');
  await pass(ms);
  down.delete('eqiad');
}

beforeEach(() => {
  jest.useFakeTimers();
  down = new Set();
  slow = new Set();
  changes = [];
  fallback = new DatacenterFallback({
    local: () => 'eqiad',
    remotes: () => ['codfw', 'ulsfo'],
    probe: (datacenter) => (slow.has(datacenter) ? Promise.reject(LATE) : executeIn(datacenter)),
    onChange: (datacenter) => changes.push(datacenter),
  });
});
afterEach(() => jest.useRealTimers());

it.each([
  [5_000, MINUTE_MS],
  [10 * MINUTE_MS, 10 * MINUTE_MS],
  [4 * HOUR_MS, 3 * HOUR_MS],
])(
  'after an outage of %i ms, returns when the local datacenter has answered for %i ms',
  async (outageMs, awayMs) => {
    await localOutage(outageMs);
    await pass(awayMs - 1_000);
    expect(await execute()).toBe('codfw');
    await pass(1_000);
    expect([await execute(), changes, jest.getTimerCount()]).toEqual(['eqiad', ['codfw', 'eqiad'], 0]);
  },
);

it('adds a second outage before the return to the rest of the first', async () => {
  await localOutage(2 * MINUTE_MS);
  await pass(MINUTE_MS);
  await localOutage(MINUTE_MS);
  await pass(2 * MINUTE_MS - 1_000);
  expect(await execute()).toBe('codfw');
});

it('returns although a probe times out now and then', async () => {
  await localOutage(10 * MINUTE_MS);
  for (let i = 0; i < 7; i++) {
    slow.add('eqiad');
    await pass(1_000);
    slow.clear();
    await pass(99_000);
  }
  expect(await execute()).toBe('eqiad');
});

it('does not count an earlier outage after the return', async () => {
  await localOutage(10 * MINUTE_MS);
  await pass(10 * MINUTE_MS);
  await localOutage(1_000);
  await pass(MINUTE_MS);
  expect(await execute()).toBe('eqiad');
});

it('uses the local datacenter during a short failure of the remote ones, and stays away', async () => {
  await localOutage(10 * MINUTE_MS);
  down = new Set(['codfw', 'ulsfo']);
  await pass(4_000);
  expect(await execute()).toBe('eqiad');
  down.clear();
  await pass(10_000);
  expect(await execute()).toBe('codfw');
});

it('returns if the remote datacenter is down for five seconds, and stays when it is back', async () => {
  await localOutage(10 * MINUTE_MS);
  down.add('codfw');
  await pass(5_000);
  down.clear();
  expect([await execute(), jest.getTimerCount()]).toEqual(['eqiad', 0]);
});

it('stays away while the remote datacenter is overloaded for less than a minute', async () => {
  await localOutage(10 * MINUTE_MS);
  slow.add('codfw');
  await pass(MINUTE_MS - 1_000);
  slow.clear();
  await pass(MINUTE_MS);
  expect(changes).toEqual(['codfw']);
});

it('returns if the remote datacenter fails in any way for a minute', async () => {
  await localOutage(10 * MINUTE_MS);
  slow.add('codfw');
  await pass(MINUTE_MS);
  expect(changes).toEqual(['codfw', 'eqiad']);
});

it('keeps to one remote datacenter, so that a client reads what it has written', async () => {
  down = new Set(['eqiad', 'codfw']);
  expect(await execute()).toBe('ulsfo');
  down.delete('codfw');
  expect(await execute()).toBe('ulsfo');
});

it('changes once for many requests, and does not return because an early one ends late', async () => {
  const early = fallback.execute(
    (datacenter) => new Promise((resolve) => setTimeout(resolve, 500, datacenter)),
  );
  down.add('eqiad');
  await Promise.all([execute(), execute()]);
  await pass(500);
  expect([await early, changes]).toEqual(['eqiad', ['codfw']]);
});

it('rejects with the local error if all datacenters are down, and changes nothing', async () => {
  down = new Set(['eqiad', 'codfw', 'ulsfo']);
  await expect(execute()).rejects.toThrow('eqiad is down');
  expect(changes).toEqual([]);
});

it('rejects with the timeout of a remote datacenter, where a write may have been applied', async () => {
  down.add('eqiad');
  const result = fallback.execute((datacenter) =>
    down.has(datacenter) ? executeIn(datacenter) : Promise.reject(LATE),
  );
  await expect(result).rejects.toBe(LATE);
});
