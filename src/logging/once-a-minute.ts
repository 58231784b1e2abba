/** Returns a function that calls `log` at most once a minute, and ignores the calls in between. */
export function onceAMinute<T>(log: (value: T) => void): (value: T) => void {
  let loggedAt = -Infinity;
  return (value) => {
    if (performance.now() - loggedAt < 60_000) return;
    loggedAt = performance.now();
    log(value);
  };
}
