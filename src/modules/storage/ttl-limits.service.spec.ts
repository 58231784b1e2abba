import { MemoryTableStore } from '../../../test/harness/storage/memory-table-store.js';
import { resolveNamespaces } from '../../config/namespaces/namespaces.js';
import { Settings } from '../../config/settings.js';
import { secondsToLastExpiry } from './cassandra/schema/last-expiry.js';
import { StorageError } from './storage-error.js';
import { TtlLimitsService } from './ttl-limits.service.js';

const DAY = 86_400;
const OUTAGE = new StorageError('unavailable', 'not connected to Cassandra');

let tables: MemoryTableStore;
let readGrace: jest.SpyInstance<Promise<number>>;
let limits: TtlLimitsService;

beforeEach(() => {
  jest.useFakeTimers();
  tables = new MemoryTableStore();
  readGrace = jest.spyOn(tables, 'readGraceSeconds');
  limits = new TtlLimitsService(tables);
});
afterEach(() => {
  limits.onApplicationShutdown();
  jest.useRealTimers();
});

async function grantDays(days: number, settings: object = {}, names = ['kask.values']): Promise<number> {
  const namespace = resolveNamespaces(Object.assign(new Settings(), settings))[0]!;
  return (await limits.grant(days * DAY, namespace, names)) / DAY;
}

it.each<[string, number, object, number, number]>([
  ['any TTL in a store without replicas', Infinity, {}, 400, 400],
  ['max_ttl in a store without replicas', Infinity, { max_ttl: 20 * DAY }, 400, 20],
  ['the grace period of a table at most', 10, {}, 30, 10],
  ['more than 31 days if the table allows it', 90, {}, 400, 90],
  ['less than ten days if the table requires it', 2, {}, 30, 2],
  ['default_ttl, even if the grace period is shorter', 0, { default_ttl: 5 * DAY }, 30, 5],
  ['a longer max_ttl', 10, { max_ttl: 20 * DAY }, 30, 20],
  ['a shorter max_ttl', 10, { max_ttl: 2 * DAY }, 30, 2],
  ['the max_ttl of a namespace', 10, { namespaces: { own: { max_ttl: 20 * DAY } } }, 30, 20],
  ['no expiry if that is the default', 10, { default_ttl: 0 }, 0, 0],
  ['a day at least if sessions never expire by default', 0, { default_ttl: 0 }, 30, 1],
])('grants %s', async (_, graceDays, settings, wanted, granted) => {
  readGrace.mockResolvedValue(graceDays * DAY);
  expect(await grantDays(wanted, settings)).toBe(granted);
});

it('grants the shorter grace period of two tables', async () => {
  readGrace.mockResolvedValueOnce(31 * DAY).mockResolvedValueOnce(10 * DAY);
  expect(await grantDays(30, {}, ['kask.new', 'kask.old'])).toBe(10);
});

it('asks the storage only for a TTL that depends on the table, and only once', async () => {
  await Promise.all([grantDays(1), grantDays(30, { max_ttl: 20 * DAY })]);
  expect(readGrace).not.toHaveBeenCalled();
  await Promise.all([grantDays(2), grantDays(30)]);
  expect(readGrace).toHaveBeenCalledTimes(1);
});

it('guesses no limit in an outage, keeps a known one, and follows a change of the table', async () => {
  readGrace.mockRejectedValue(OUTAGE);
  await expect(grantDays(30)).rejects.toBe(OUTAGE);
  readGrace.mockResolvedValueOnce(10 * DAY);
  expect(await grantDays(30)).toBe(10);
  await jest.advanceTimersByTimeAsync(10_000);
  expect(await grantDays(30)).toBe(10);
  readGrace.mockResolvedValue(31 * DAY);
  await jest.advanceTimersByTimeAsync(10_000);
  expect(await grantDays(30)).toBe(30);
});

it.each([
  ['2038-01-08T03:14:08Z', 10],
  ['2038-02-01T00:00:00Z', 7_300],
])("on %s, grants %i days of 20 years within Cassandra's last expiry", async (now, days) => {
  jest.setSystemTime(Date.parse(now));
  jest.spyOn(tables, 'longestTtlSeconds').mockImplementation(secondsToLastExpiry);
  for (const settings of [{ max_ttl: 7_300 * DAY }, { default_ttl: 7_300 * DAY }])
    expect(await grantDays(7_300, settings)).toBe(days);
});

it('stops its timer at shutdown', () => {
  limits.onApplicationShutdown();
  expect(jest.getTimerCount()).toBe(0);
});
