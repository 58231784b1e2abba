import { randomUUID } from 'node:crypto';
import { increment, LockClient, send } from '../harness/http/lock-client.js';
import { untilInFlight } from '../harness/monitoring/metrics.js';
import type { Service } from '../harness/service/service.js';

/** A lease that outlasts every test, so that a test fails if it has to wait for one. */
export const LONG = { 'Kask-Lease': '3600' };
const SHORT = { 'Kask-Lease': '3' };

/** The rules of locks in the HTTP interface. `processes` returns two that share a store, or one twice. */
export function lockContract(processes: () => readonly [Service, Service]): void {
  let a: Service, b: Service;
  let key: string;
  let holder: LockClient, other: LockClient;

  beforeEach(async () => {
    [a, b] = processes();
    key = `shop:${randomUUID()}`;
    [holder, other] = [new LockClient(key), new LockClient(key)];
    expect((await send(a, key, { method: 'PUT', body: 'first' })).status).toBe(201);
  });

  const stored = async () => {
    const { status, body } = await send(b, key);
    return status === 404 ? undefined : body;
  };
  const take = async (client: LockClient, kask: Service, headers = LONG) =>
    expect([200, 204]).toContain((await client.lock(kask, headers)).status);

  describe('a request for a lock', () => {
    it('returns the value and its TTL', async () => {
      expect(await holder.ask(a)).toMatchObject({
        status: 200,
        body: 'first',
        headers: {
          'content-type': 'application/octet-stream',
          'kask-ttl': expect.stringMatching(/^86\d{3}$/),
        },
      });
    });

    it.each([
      ['has no session', 'DELETE', {}],
      ['is not to be read', 'GET', { Prefer: 'return=minimal' }],
    ])('gets 204, and the lock, if the key %s', async (_, method, headers) => {
      await send(a, key, { method });
      expect(await holder.ask(a, { ...LONG, ...headers })).toMatchObject({ status: 204, body: '' });
      expect((await other.ask(b)).status).toBe(423);
    });

    it('gets 423 from every process while another client has the lock, which stays', async () => {
      await take(holder, a);
      const answers = await Promise.all([a, b].map((kask) => new LockClient(key).ask(kask)));
      expect(answers.map(({ status, problem }) => `${status} ${problem}`)).toEqual([
        '423 locked',
        '423 locked',
      ]);
      expect((await holder.put(b, 'second')).status).toBe(201);
    });

    it('waits for the holder, and reads its write', async () => {
      await take(holder, a);
      const waiting = other.lock(b);
      await untilInFlight(b, 1);
      await holder.put(a, 'second');
      expect(await waiting).toMatchObject({ status: 200, body: 'second' });
    });

    it('can be repeated at any process, and one release ends all repeats', async () => {
      for (const kask of [a, a, b]) expect((await holder.ask(kask, LONG)).status).toBe(200);
      await holder.unlock(a);
      await take(other, b);
    });

    it('leaves no lock if its client gives up', async () => {
      await take(holder, a);
      const leaving = new AbortController();
      const abandoned = other.lock(b, LONG, leaving.signal).catch(() => undefined);
      await untilInFlight(b, 1);
      leaving.abort();
      await abandoned;
      await holder.unlock(a);
      await take(new LockClient(key), a);
    });

    it('is not delayed by the lock of another key', async () => {
      await take(holder, a);
      expect((await new LockClient(`${key}:other`).ask(a)).status).toBe(204);
    });
  });

  describe('a lock', () => {
    it.each([
      ['PUT', { body: 'second' }, 201],
      ['POST', { body: 'second' }, 201],
      ['PATCH', {}, 204],
      ['DELETE', {}, 204],
      ['POST', { action: '/unlock' }, 204],
      ['PUT', { body: '' }, 400],
      ['PATCH', { headers: { 'Kask-TTL': 'soon' } }, 400],
      ['DELETE', { headers: { 'Kask-Final': 'maybe' } }, 400],
    ])('is released by %s %j with its token, through any process', async (method, request, status) => {
      await take(holder, a);
      expect((await holder.send(b, { method, ...request })).status).toBe(status);
      await take(other, a);
    });

    it('is not released by another token, whose write is refused', async () => {
      await take(holder, a);
      expect((await other.unlock(a)).status).toBe(204);
      expect(await other.put(a, 'of another')).toMatchObject({ status: 409, problem: 'lock_lost' });
      expect(await stored()).toBe('first');
      expect((await holder.put(a, 'second')).status).toBe(201);
    });

    it('delays no request that does not ask for it', async () => {
      await take(holder, a);
      const statuses = [];
      for (const request of [{}, { method: 'PUT', body: 'x' }, { method: 'PATCH' }, { method: 'DELETE' }])
        statuses.push((await send(b, key, request)).status);
      expect(statuses).toEqual([200, 201, 204, 204]);
    });

    it('ends with its lease. The late write is refused, and its release leaves the next lock alone', async () => {
      await take(holder, a, SHORT);
      await take(other, a);
      expect(await holder.put(b, 'late')).toMatchObject({ status: 409, problem: 'lock_lost' });
      await holder.unlock(b);
      expect(await stored()).toBe('first');
      expect((await other.put(b, 'second')).status).toBe(201);
    });

    it('keeps every change of contending clients', async () => {
      await send(a, key, { method: 'PUT', body: '0' });
      const routes: [Service, Service][] = [
        [a, a],
        [a, b],
        [b, a],
        [b, b],
      ];
      const client = async (route: [Service, Service]) => {
        for (let i = 0; i < 10; i++) expect(await increment(key, route)).toBe(201);
      };
      await Promise.all([...routes, ...routes].map(client));
      expect(await stored()).toBe('80');
    });
  });

  // Clocks order a delete and a lock, so both go through the same process here.
  describe('a write under a lock', () => {
    it.each(['false', 'true'])(
      'does not undo a delete since the lock, with Kask-Final: %s',
      async (final) => {
        await take(holder, a);
        await send(a, key, { method: 'DELETE', headers: { 'Kask-Final': final } });
        expect((await holder.put(b, 'logged in')).status).toBe(201);
        expect(await stored()).toBeUndefined();
      },
    );

    it('stores a new session after the previous holder has deleted the old one', async () => {
      await take(holder, a);
      const waiting = other.lock(a, LONG);
      await untilInFlight(a, 1);
      await holder.send(a, { method: 'DELETE' });
      expect((await waiting).status).toBe(204);
      await other.put(a, 'new');
      expect(await stored()).toBe('new');
    });

    it.each([
      { method: 'PUT', body: 'without a lock' },
      { method: 'PATCH', headers: { 'Kask-TTL': '5000' } },
    ])('replaces the result of a $method without the lock', async (request) => {
      await take(holder, a);
      await send(b, key, request);
      await holder.put(a, 'last');
      expect(await stored()).toBe('last');
    });

    it('is replaced by the next write', async () => {
      await take(holder, a);
      await holder.put(a, 'second');
      await send(a, key, { method: 'PUT', body: 'last' });
      expect(await stored()).toBe('last');
    });
  });
}
