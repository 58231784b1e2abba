/**
 * The latest expiry that Kask asks for, in seconds since the epoch. By default, Cassandra stores an expiry in
 * 31 bits, and refuses one after 19 January 2038. The margin of a day allows for the clock of a node.
 */
const LAST_EXPIRY_SECONDS = 2 ** 31 - 86_400;

/**
 * Returns the longest TTL that every release of Cassandra accepts now. After that date there is no limit,
 * because a cluster that still stores sessions has a longer format.
 */
export function secondsToLastExpiry(): number {
  const seconds = LAST_EXPIRY_SECONDS - Math.ceil(Date.now() / 1000);
  return seconds > 0 ? seconds : Infinity;
}
