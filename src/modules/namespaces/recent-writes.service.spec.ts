import { createHash } from 'node:crypto';
import { stub } from '../../../test/harness/stub.js';
import { LogKey, type SessionHashService } from '../../logging/session-hash.service.js';
import { RecentWritesService } from './recent-writes.service.js';

const MINUTE_MS = 60_000;

let now: number;
let logKey: LogKey | undefined;
let writes: RecentWritesService;

beforeEach(() => {
  now = 0;
  jest.spyOn(performance, 'now').mockImplementation(() => now);
  logKey = new LogKey(Buffer.alloc(32, 1));
  const sessionHash = stub<SessionHashService>({
    hash: (key: string) => logKey?.hash(key),
    get id() {
      return logKey?.id;
    },
  });
  writes = new RecentWritesService(sessionHash);
});

afterEach(() => jest.restoreAllMocks());

const write = (key: string) => writes.record(key, 5, 'sessions');

describe('top', () => {
  it('shows the same hashes as the log, or without a log key those of a random secret', () => {
    for (const key of ['a', 'a']) write(key);
    expect(writes.top()).toMatchObject({
      hashed_with: 'log_key_file',
      sessions: [{ session: logKey!.hash('a'), namespace: 'sessions', writes: 2, bytes: 10, share: 1 }],
    });
    logKey = undefined;
    for (const key of ['b', 'b', 'b']) write(key);
    const { hashed_with, sessions } = writes.top();
    expect(hashed_with).toBe('a secret of this process');
    expect(sessions[0]?.session).toMatch(/^[0-9a-f]{4}-[0-9a-f]{16}$/);
  });

  it('lists rewritten sessions by their number of writes', () => {
    for (const key of ['once', 'thrice', 'twice', 'thrice', 'twice', 'thrice']) write(key);
    const { writes: all, bytes, sessions } = writes.top();
    expect([all, bytes]).toEqual([6, 30]);
    expect(sessions.map((each) => [each.writes, each.share])).toEqual([
      [3, 3 / 6],
      [2, 2 / 6],
    ]);
  });

  it('counts the same key in two namespaces apart', () => {
    for (const namespace of ['sessions', 'anonymous', 'sessions']) writes.record('a', 5, namespace);
    expect(writes.top().sessions).toMatchObject([{ namespace: 'sessions', writes: 2 }]);
  });

  it('covers the last ten to twenty minutes', () => {
    const counts = () => [writes.top().writes, writes.top().sessions.map((each) => each.writes)];
    for (const key of ['a', 'a']) write(key);
    now = 11 * MINUTE_MS;
    write('a');
    expect(counts()).toEqual([3, [3]]);
    now = 22 * MINUTE_MS;
    expect(counts()).toEqual([1, []]);
    now = 60 * MINUTE_MS;
    expect(counts()).toEqual([0, []]);
  });

  it('forgets a session after 8,192 others, which bounds its memory', () => {
    write('a');
    for (let n = 0; n < 8_192; n++) write(`other ${n}`);
    write('a');
    expect(writes.top().sessions).toEqual([]);
  });

  it('finds the most written sessions among more than it remembers, and counts no write twice', () => {
    const exact = new Map<string, number>();
    for (let n = 0; n < 60_000; n++) {
      const key = skewedKey(n);
      exact.set(key, (exact.get(key) ?? 0) + 1);
      write(key);
    }
    expect(exact.size).toBeGreaterThan(20_000);
    const shown = new Map(writes.top().sessions.map((each) => [each.session, each.writes]));
    const mostWritten = [...exact].sort(([, a], [, b]) => b - a).slice(0, 20);
    for (const [key, count] of mostWritten) expect(shown.get(logKey!.hash(key))).toBe(count);
  });
});

/** A reproducible stream of keys: a few appear often, and most of them once. */
function skewedKey(n: number): string {
  const random = createHash('sha1').update(String(n)).digest().readUInt32BE() / 2 ** 32;
  return `enwiki:MWSession:${Math.floor(100_000 ** (random * 1.2))}`;
}
