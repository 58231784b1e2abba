import { HandshakeBudget } from './handshake-budget.js';

function createBudget(closingBytes = 10_000) {
  const evicted: string[] = [];
  const budget = new HandshakeBudget<ReturnType<typeof idleFor>>(
    { maxBytes: 100, closingBytes, doubleBelowResidentBytes: 1_000 },
    ({ name }) => evicted.push(name),
  );
  return { budget, evicted };
}

const idleFor = (name: string, ms: number, isBusy = false) => ({ name, idleSince: -ms, isBusy });

beforeEach(() => jest.spyOn(performance, 'now').mockReturnValue(0));
afterEach(() => jest.restoreAllMocks());

describe('HandshakeBudget', () => {
  it('evicts by the product of memory and idle time, and only as much as needed', () => {
    const { budget, evicted } = createBudget();
    budget.reserve(idleFor('oldest', 100), 5);
    budget.reserve(idleFor('largest', 2), 50);
    budget.reserve(idleFor('costliest', 20), 45);
    expect([budget.reserve(idleFor('new', 0), 45), ...evicted]).toEqual([true, 'costliest']);
    expect([budget.reserve(idleFor('newer', 0), 5), ...evicted]).toEqual([true, 'costliest', 'oldest']);
  });

  it('refuses the growth of the costliest connection instead of evicting another', () => {
    const { budget, evicted } = createBudget();
    const slow = idleFor('slow', 100);
    budget.reserve(slow, 50);
    budget.reserve(idleFor('quick', 1), 50);
    expect([budget.reserve(slow, 51), evicted]).toEqual([false, []]);
  });

  it('grants twice as much while the process is small, and evicts the excess when it has grown', () => {
    const { budget, evicted } = createBudget(500);
    const rss = jest.spyOn(process.memoryUsage, 'rss').mockReturnValue(999);
    for (const ms of [5, 4, 3, 2, 1]) budget.reserve(idleFor(String(ms), ms), 50);
    expect([budget.reserve(idleFor('large', 0), 1, 1_000), ...evicted]).toEqual([false, '5']);
    rss.mockReturnValue(1_000);
    expect([budget.reserve(idleFor('new', 0), 40), ...evicted]).toEqual([true, '5', '4', '3', '2']);
    expect(budget.reserve(idleFor('next', 0), 40)).toBe(true);
  });

  it('spares connections within the grace period of a reservation', () => {
    const { budget, evicted } = createBudget();
    budget.reserve(idleFor('young', 999), 90);
    budget.reserve(idleFor('old', 1_000), 10);
    expect([budget.reserve(idleFor('large', 0), 10, 1_000), ...evicted]).toEqual([true, 'old']);
    expect([budget.reserve(idleFor('large', 0), 10, 1_000), ...evicted]).toEqual([false, 'old']);
  });

  it('never evicts a connection whose request is being served', () => {
    const { budget, evicted } = createBudget();
    budget.reserve(idleFor('busy', 100, true), 100);
    expect([budget.reserve(idleFor('new', 0), 1), evicted]).toEqual([false, []]);
  });

  it('never evicts a connection whose reservation has ended', () => {
    const { budget, evicted } = createBudget();
    const [verified, closed] = [idleFor('verified', 100), idleFor('closed', 100)];
    for (const each of [verified, closed]) budget.reserve(each, 50);
    budget.reserve(verified, 0);
    budget.release(closed);
    budget.reserve(idleFor('stranger', 0), 100);
    expect([budget.reserve(idleFor('new', 0), 100), evicted]).toEqual([true, ['stranger']]);
  });

  it('counts evicted memory until it is released, and refuses large handshakes first', () => {
    const { budget } = createBudget(500);
    const strangers = Array.from({ length: 20 }, () => idleFor('stranger', 1));
    const admitted = strangers.filter((each) => budget.reserve(each, 50));
    expect(admitted).toHaveLength(5);
    expect(budget.reserve(idleFor('usual', 0), 10)).toBe(true);
    for (const each of admitted) budget.release(each);
    expect(budget.reserve(idleFor('stranger', 0), 50)).toBe(true);
  });
});
