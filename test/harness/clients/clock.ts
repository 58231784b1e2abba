/**
 * Stops `Date.now()` at a whole second, for the clients and for a Kask in this process, until
 * `jest.restoreAllMocks()`. Returns a function that advances the clock by milliseconds.
 */
export function stopClock(): (ms: number) => void {
  let now = Math.ceil(Date.now() / 1000) * 1000;
  jest.spyOn(Date, 'now').mockImplementation(() => now);
  return (ms) => void (now += ms);
}
