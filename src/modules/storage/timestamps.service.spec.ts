import { TimestampsService } from './timestamps.service.js';

const NOON = Date.UTC(2026, 0, 1, 12);
const HOUR_MS = 3_600_000;

describe('TimestampsService', () => {
  let timestamps: TimestampsService;
  beforeEach(() => {
    jest.useFakeTimers({ now: NOON });
    timestamps = new TimestampsService();
  });
  afterEach(() => jest.useRealTimers());

  it('are microseconds, and leave room for renewals in between', () => {
    expect([timestamps.next(), timestamps.next()]).toEqual([NOON * 1000, NOON * 1000 + 20]);
    jest.advanceTimersByTime(1);
    expect(timestamps.next()).toBe((NOON + 1) * 1000);
  });

  it('increase even if the clock is adjusted back, until it has caught up', () => {
    jest.setSystemTime(NOON + 900);
    const ahead = timestamps.next();
    jest.setSystemTime(NOON);
    expect([timestamps.now(), timestamps.next(), timestamps.next()]).toEqual([
      (NOON + 900) * 1000 + 20,
      ahead + 20,
      ahead + 40,
    ]);
    jest.advanceTimersByTime(1_000);
    expect(timestamps.next()).toBe((NOON + 1_000) * 1000);
  });

  it.each([HOUR_MS, -HOUR_MS, 1_500, -1_500])(
    'follow a jump of the clock by %d ms, and its correction',
    (jumpMs) => {
      timestamps.next();
      jest.setSystemTime(NOON + jumpMs);
      expect(timestamps.next()).toBe((NOON + jumpMs) * 1000);
      jest.setSystemTime(NOON + 5);
      expect(timestamps.next()).toBe((NOON + 5) * 1000);
    },
  );

  it('advance past `earliest` only if it is at most 2 ms ahead', () => {
    const soon = (NOON + 1) * 1000;
    expect([timestamps.next(soon), timestamps.next()]).toEqual([soon, soon + 20]);
    const later = (NOON + HOUR_MS) * 1000;
    expect([timestamps.next(later), timestamps.next()]).toEqual([later, soon + 60]);
  });
});
