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

/** ReloadService reloads a changed file at its second poll. */
export function noticeChangedFiles(): void {
  jest.advanceTimersByTime(2_000);
}
