import { ConcurrencyLimit } from './concurrency-limit.js';

/** The limits of a new process, which assumes 110 answers a second and knows no usual latency. */
const USUAL_MAX = 3 + 110 * 1.3;
const OVERLOAD_MAX = 3 + 110 * 0.4;

let isShedding: boolean;
let limit: ConcurrencyLimit;

const pass = (ms: number) => jest.advanceTimersByTime(ms);
const begin = (isBackground = false) => limit.begin({ isBackground });

/** Answers one request after the other for twenty seconds. */
function answerEachAfter(ms: number, { isBackground = false } = {}): void {
  for (let i = 0; i < 20_000 / ms; i++) {
    const slot = begin(isBackground);
    pass(ms);
    limit.endWithAnswer(slot);
  }
}

beforeEach(() => {
  jest.useFakeTimers();
  isShedding = false;
  limit = new ConcurrencyLimit(() => isShedding);
});
afterEach(() => jest.useRealTimers());

it('is lower while requests are shed', () => {
  expect(limit.max).toBe(USUAL_MAX);
  isShedding = true;
  expect(limit.max).toBe(OVERLOAD_MAX);
});

it.each([
  { isShedding: false, isLow: false },
  { isShedding: true, isLow: true },
])('counts long gaps between answers only in an overload: %j', (expected) => {
  isShedding = expected.isShedding;
  answerEachAfter(500);
  // Two answers a second justify at most six slots.
  expect(limit.max <= 6).toBe(expected.isLow);
});

it.each([
  { isBackground: false, falls: true },
  { isBackground: true, falls: false },
])('falls after a failure, except of background work: %j', ({ isBackground, falls }) => {
  const slot = begin(isBackground);
  pass(100);
  limit.endWithFailure(slot);
  expect([limit.max < USUAL_MAX, limit.used]).toEqual([falls, 0]);
});

it.each([
  { answerMs: 100, used: 1 },
  { answerMs: 101, used: 2 },
])('frees the slots of hanging requests, and no others, after a quick answer: %j', ({ answerMs, used }) => {
  begin();
  pass(500);
  begin();
  const answered = begin();
  pass(answerMs);
  limit.endWithAnswer(answered);
  expect(limit.used).toBe(used);
});

it.each<[string, boolean, () => unknown]>([
  ['nothing holds back requests', true, () => answerEachAfter(500)],
  ['requests are shed', false, () => ((isShedding = true), answerEachAfter(500))],
  ['no slot is free', false, () => (Array.from({ length: 500 }, () => begin()), answerEachAfter(500))],
  ['only background work runs', false, () => answerEachAfter(500, { isBackground: true })],
])('if %s, takes a steady latency for the usual one: %s', (_, isLearned, run) => {
  run();
  // Without a usual latency, a delay of 0 leaves only the three slots that every process has.
  expect(limit.maxWithDelay(0) > 3).toBe(isLearned);
});
