import { randomUUID } from 'node:crypto';
import { register } from 'prom-client';
import type { StoredSessions } from '../../src/modules/storage/moves/stored-sessions.js';
import { type Condition, MISS, OK, type Row, UNMET } from '../../src/modules/storage/session-store.js';
import { SessionProcesses } from '../harness/stored-sessions.js';
import type { OpenStore } from './session-store-contract.js';

const [OLD, NEW] = [Buffer.from('old'), Buffer.from('new')] as const;
const DAY = { ttlSeconds: 86_400 };
const WITH_KEY = { keys: 'value a, row a' };
const KEY_LOST = { keys: 'value b, lost a, row a' };

/** Tests encrypted rows whose key is missing, or whose value is damaged. */
export function undecryptableRowsContract(name: string, open: () => Promise<OpenStore>): void {
  describe(`${name}: a row that cannot be decrypted`, () => {
    let opened: OpenStore;
    let processes: SessionProcesses;
    let key: string;

    beforeAll(async () => {
      opened = await open();
      processes = await SessionProcesses.on(opened.store, opened.tables);
    }, 120_000);
    afterAll(async () => {
      processes.close();
      await opened.close();
    });
    beforeEach(() => (key = randomUUID()));

    /** Stores a session with key `a`, and returns its row. */
    async function store(condition?: Condition): Promise<Row & { value: Buffer }> {
      const set = jest.spyOn(opened.store, 'set');
      await processes.open(WITH_KEY).set(key, OLD, { ...DAY, condition });
      const [row, value] = set.mock.calls[0]!;
      set.mockRestore();
      return { table: row.table, key: row.key, value };
    }

    const damage = (change: (value: Buffer) => Buffer) => async (condition?: Condition) => {
      const row = await store(condition);
      await opened.store.set(row, change(row.value), { ...DAY, condition });
      return processes.open(WITH_KEY);
    };

    async function copy(condition?: Condition): Promise<StoredSessions> {
      const row = await store(condition);
      await opened.store.set({ ...row, table: opened.tables[1] }, row.value, { ...DAY, condition });
      return processes.open({ ...WITH_KEY, isInOtherTable: true });
    }

    async function loseKey(condition?: Condition): Promise<StoredSessions> {
      await store(condition);
      return processes.open(KEY_LOST);
    }

    describe.each([
      ['has a lost key', 'lost_key', loseKey],
      ['was copied from another table', 'damaged', copy],
      ['was shortened', 'damaged', damage((value) => value.subarray(0, -1))],
      ['was replaced by text', 'damaged', damage(() => Buffer.alloc(100, 'text'))],
    ])('because it %s', (_, reason, prepare) => {
      it('is counted, and is absent until it is overwritten', async () => {
        const sessions = await prepare();
        register.resetMetrics();
        expect(await sessions.get(key)).toBeUndefined();
        const failures = await register.getSingleMetricAsString('kask_encryption_unopenable_total');
        expect(failures).toContain(`{reason="${reason}"} 1`);
        expect(await sessions.renew(key, DAY)).toBe(MISS);
        expect(await sessions.replace(key, NEW, DAY)).toBe(UNMET);
        await sessions.set(key, NEW, DAY);
        expect((await sessions.get(key))?.value).toEqual(NEW);
      });

      it('is absent for conditions, and only one client creates the session again', async () => {
        const sessions = await prepare('any');
        expect(await sessions.renew(key, { ...DAY, condition: 'any' })).toBe(MISS);
        for (const condition of ['present', () => true] as const)
          expect(await sessions.set(key, NEW, { ...DAY, condition })).toBe(UNMET);
        const create = () => sessions.set(key, NEW, { ...DAY, condition: 'absent' });
        expect(await Promise.all([create(), create()])).toEqual([OK, UNMET]);
        expect((await sessions.get(key))?.value).toEqual(NEW);
      });
    });

    it('is not absent if only this process lacks the key, even if another key is lost', async () => {
      await store('any');
      const sessions = processes.open({ keys: 'value b, lost c, row a' });
      for (const operation of [
        () => sessions.get(key),
        () => sessions.renew(key, { ...DAY, condition: 'any' }),
        () => sessions.set(key, NEW, { ...DAY, condition: 'absent' }),
      ])
        await expect(operation()).rejects.toMatchObject({ reason: 'unknown_key' });
      expect((await processes.open(WITH_KEY).get(key))?.value).toEqual(OLD);
    });

    it('can be replaced if only this process lacks the key', async () => {
      await store();
      const sessions = processes.open({ keys: 'value b, row a' });
      expect(await sessions.replace(key, NEW, DAY)).toBe(OK);
      expect((await sessions.get(key))?.value).toEqual(NEW);
    });

    it('hides the value that it has replaced in the previous place', async () => {
      await processes.open().set(key, OLD, DAY);
      await processes.open({ ...WITH_KEY, previous: {} }).set(key, NEW, DAY);
      const sessions = processes.open({ ...KEY_LOST, previous: {} });
      expect(await sessions.renew(key, DAY)).toBe(MISS);
      expect(await sessions.replace(key, NEW, DAY)).toBe(UNMET);
      expect(await sessions.get(key)).toBeUndefined();
    });

    it('does not result from a move to another table with the same keys', async () => {
      await store();
      const moved = { ...WITH_KEY, isInOtherTable: true };
      await processes.open({ ...moved, previous: WITH_KEY }).renew(key, DAY);
      expect((await processes.open(moved).get(key))?.value).toEqual(OLD);
    });
  });
}
