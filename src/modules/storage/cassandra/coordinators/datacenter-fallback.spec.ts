import { StorageError } from '../../storage-error.js';
import { DatacenterDownError } from '../cassandra-errors.js';
import { DatacenterFallback } from './datacenter-fallback.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;

let down: Set<string>;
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
  changes = [];
  fallback = new DatacenterFallback({
    datacenters: () => ['eqiad', 'codfw', 'ulsfo'],
    probe: executeIn,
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

it('counts a second failure before the return as part of the same outage', async () => {
  await localOutage(2 * MINUTE_MS);
  await pass(MINUTE_MS);
  await localOutage(MINUTE_MS);
  await pass(4 * MINUTE_MS - 1_000);
  expect(await execute()).toBe('codfw');
});

it('does not count an earlier outage after the return', async () => {
  await localOutage(10 * MINUTE_MS);
  await pass(10 * MINUTE_MS);
  await localOutage(1_000);
  await pass(MINUTE_MS);
  expect(await execute()).toBe('eqiad');
});

it('returns at once if the remote datacenter fails, and stays when that one is back', async () => {
  await localOutage(10 * MINUTE_MS);
  down.add('codfw');
  expect(await execute()).toBe('eqiad');
  down.clear();
  expect([await execute(), jest.getTimerCount()]).toEqual(['eqiad', 0]);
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
  const late = new StorageError('timeout', 'late');
  const result = fallback.execute((datacenter) =>
    down.has(datacenter) ? executeIn(datacenter) : Promise.reject(late),
  );
  await expect(result).rejects.toBe(late);
});
