import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Expiring, TimerWheel } from './timer-wheel.js';

const TICK_MS = 5;
const REVOLUTION_MS = 512 * TICK_MS;

class Entry extends Expiring {
  readonly expiredAt: number[] = [];

  constructor(private readonly then: () => void = () => undefined) {
    super();
  }

  override expire(): void {
    this.expiredAt.push(performance.now());
    this.then();
  }
}

let wheel: TimerWheel;

beforeEach(() => {
  jest.useFakeTimers({ now: 0 });
  wheel = new TimerWheel(TICK_MS);
});
afterEach(() => {
  jest.useRealTimers();
});

/** Advances the clock without timers, and then lets one timer fire late. */
function pause(ms: number): void {
  const now = performance.now();
  jest.spyOn(performance, 'now').mockReturnValue(now + ms);
  jest.advanceTimersByTime(TICK_MS + 1); // the wheel turns after the timer
  jest.restoreAllMocks();
}

function add(entry: Entry, ms: number): void {
  wheel.add(entry, performance.now() + ms);
}

async function socketPair(): Promise<[Socket, Socket]> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const accepted = once(server, 'connection') as Promise<[Socket]>;
  const here = connect(port, '127.0.0.1');
  const [[there]] = await Promise.all([accepted, once(here, 'connect')]);
  server.close();
  return [here, there];
}

describe('an entry of the timer wheel', () => {
  it.each([0, 1, 5, 6, 99, 2_559, 2_560, 2_561, 600_000])(
    'that is due in %i ms expires at most one tick late and never early',
    (ms) => {
      for (const offset of [0, 1, 3]) {
        jest.advanceTimersByTime(offset);
        const entry = new Entry();
        const due = performance.now() + ms;
        add(entry, ms);
        jest.advanceTimersByTime(ms + 3 * TICK_MS);
        expect(entry.expiredAt).toHaveLength(1);
        expect(entry.expiredAt[0]).toBeGreaterThanOrEqual(due);
        expect(entry.expiredAt[0]).toBeLessThanOrEqual(due + TICK_MS + 1); // the wheel turns after the timer
      }
    },
  );

  it.each([-1, -6, -REVOLUTION_MS])('that was due %i ms ago expires with the next tick', (ms) => {
    jest.advanceTimersByTime(12_345);
    add(new Entry(), 60_000); // keeps the wheel turning
    jest.advanceTimersByTime(50);
    const entry = new Entry();
    add(entry, ms);
    jest.advanceTimersByTime(2 * TICK_MS);
    expect(entry.expiredAt).toHaveLength(1);
  });

  it.each([20, 2_000])('expires in time although the timer runs for a removed entry, due in %i ms', (ms) => {
    const [removed, entry] = [new Entry(), new Entry()];
    add(removed, ms);
    wheel.remove(removed);
    add(entry, 100);
    jest.advanceTimersByTime(100 + 2 * TICK_MS);
    expect(entry.expiredAt).toHaveLength(1);
  });

  it('does not expire after it was removed', () => {
    const entries = Array.from({ length: 9 }, () => new Entry());
    for (const entry of entries) add(entry, 20); // all in one slot
    for (const i of [0, 4, 8, 4]) wheel.remove(entries[i] as Entry);
    jest.advanceTimersByTime(100);
    expect(entries.map((entry) => entry.expiredAt.length)).toEqual([0, 1, 1, 1, 0, 1, 1, 1, 0]);
  });

  it('can be added again after it has expired or was removed', () => {
    const entry = new Entry();
    add(entry, 20);
    wheel.remove(entry);
    add(entry, 50);
    jest.advanceTimersByTime(45);
    expect(entry.expiredAt).toHaveLength(0);
    jest.advanceTimersByTime(20);
    add(entry, 20);
    jest.advanceTimersByTime(40);
    expect(entry.expiredAt).toHaveLength(2);
  });

  it('can remove or postpone another one that is due at the same time', () => {
    const first: Entry = new Entry(() => wheel.remove(second));
    const second: Entry = new Entry(() => wheel.remove(first));
    const postponed = new Entry();
    const postpones = new Entry(() => {
      wheel.remove(postponed);
      add(postponed, 1_000);
    });
    for (const entry of [first, second, postponed, postpones]) add(entry, 20); // the last one expires first
    jest.advanceTimersByTime(500);
    expect(first.expiredAt.length + second.expiredAt.length).toBe(1);
    expect(postponed.expiredAt).toHaveLength(0);
    jest.advanceTimersByTime(600);
    expect(postponed.expiredAt).toHaveLength(1);
  });

  it.each([-50, 3, 2_560])('can add itself again, due in %i ms', (ms) => {
    const entry: Entry = new Entry(() => {
      if (entry.expiredAt.length < 3) add(entry, ms);
    });
    add(entry, 10);
    jest.advanceTimersByTime(3 * (Math.max(ms, 0) + 3 * TICK_MS));
    expect(entry.expiredAt).toHaveLength(3);
  });
});

describe('after a pause of the process', () => {
  it.each([100, REVOLUTION_MS - TICK_MS, REVOLUTION_MS, 10 * REVOLUTION_MS + 7])(
    'of %i ms, everything that is due expires and nothing else',
    (ms) => {
      const due = Array.from({ length: 100 }, () => new Entry());
      const notDue = Array.from({ length: 100 }, () => new Entry());
      due.forEach((entry, i) => add(entry, (i * (ms - 2 * TICK_MS)) / 100));
      notDue.forEach((entry, i) => add(entry, ms + 50 + i * 77));
      const added = new Entry();
      add(new Entry(() => add(added, 30)), 10);
      pause(ms);
      expect(due.every((entry) => entry.expiredAt.length === 1)).toBe(true);
      expect([...notDue, added].some((entry) => entry.expiredAt.length > 0)).toBe(false);
    },
  );

  it.each([
    ['before the timer', false],
    ['while other sockets are read after it', true],
  ])('no request expires whose answer has arrived: %s', async (_, isAfterTimer) => {
    jest.useRealTimers();
    const [[here, there], [reader, writer]] = await Promise.all([socketPair(), socketPair()]);
    const events: string[] = [];
    const answer = once(here, 'data').then(() => events.push('answered'));
    const expiry = new Promise<void>((resolve) => {
      add(new Entry(() => resolve(void events.push('expired'))), 20);
    });
    const block = (): void => {
      there.write('an answer');
      const end = performance.now() + 100;
      while (performance.now() < end);
    };
    if (isAfterTimer) {
      reader.once('data', block);
      setTimeout(() => writer.write('x'), TICK_MS);
    } else block();
    await Promise.all([answer, expiry]);
    for (const socket of [here, there, reader, writer]) socket.destroy();
    expect(events).toEqual(['answered', 'expired']);
  });
});

it('short requests one after the other share a timer', () => {
  const setTimer = jest.spyOn(globalThis, 'setTimeout');
  for (let i = 0; i < 10; i++) {
    const entry = new Entry();
    add(entry, 20);
    jest.advanceTimersByTime(2);
    wheel.remove(entry);
  }
  expect(setTimer).toHaveBeenCalledTimes(1);
  setTimer.mockRestore();
});

it('the timer does not keep the process running', () => {
  jest.useRealTimers();
  const timers = (): string[] => process.getActiveResourcesInfo().filter((type) => type === 'Timeout');
  const before = timers();
  const entry = new Entry();
  add(entry, 20);
  expect(timers()).toEqual(before);
  wheel.remove(entry);
});

it('the timer stops while the wheel is empty, and starts again', () => {
  expect(jest.getTimerCount()).toBe(0);
  const entry = new Entry();
  add(entry, 20);
  expect(jest.getTimerCount()).toBe(1);
  wheel.remove(entry);
  jest.advanceTimersByTime(20 + TICK_MS);
  expect(jest.getTimerCount()).toBe(0);
  jest.advanceTimersByTime(123_456);
  add(entry, 20);
  jest.advanceTimersByTime(30);
  expect(entry.expiredAt).toHaveLength(1);
});
