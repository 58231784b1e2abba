/** The parts of Jest's fake timers that have to stay real in a test with sockets. */
export const CLOCKS_AND_IO: FakeableAPI[] = [
  'Date',
  'hrtime',
  'performance',
  'nextTick',
  'queueMicrotask',
  'setImmediate',
  'clearImmediate',
];

/**
 * Lets the tests of a block advance `setTimeout` and `setInterval`, which also advance by themselves. Clocks
 * and I/O stay real.
 */
export function controlTimers(except: FakeableAPI[] = []): void {
  beforeEach(() => {
    jest.useFakeTimers({ advanceTimers: true, doNotFake: [...CLOCKS_AND_IO, ...except] });
  });
  afterEach(() => jest.useRealTimers());
}

/**
 * Makes the intervals that the tests of a block start ten times shorter, so that a changed file is reloaded
 * within 200 ms. Timeouts and clocks stay real.
 */
export function shortenIntervals(): void {
  const { setInterval } = globalThis;
  let spy: jest.SpyInstance;
  beforeEach(() => {
    spy = jest
      .spyOn(globalThis, 'setInterval')
      .mockImplementation((run, ms = 0) => setInterval(run, ms / 10));
  });
  afterEach(() => spy.mockRestore());
}

/** ReloadService reloads a changed file at its second poll. */
export function noticeChangedFiles(): void {
  jest.advanceTimersByTime(2_000);
}
