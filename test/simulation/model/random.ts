/**
 * Pseudo-random numbers that depend only on the seed. The algorithm is a 32-bit SplitMix: a counter advances
 * by 2^32 divided by the golden ratio, and each of its values is hashed.
 */
export class Random {
  private state: number;

  constructor(seed: number) {
    this.state = mix(seed);
  }

  /** Returns a number from 0 to below 1, like `Math.random`. */
  readonly next = (): number => mix((this.state = (this.state + 0x9e3779b9) | 0)) / 2 ** 32;

  between(min: number, max: number): number {
    return min + this.next() * (max - min);
  }

  /** Returns a random item, or `undefined` for an empty list. */
  pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.next() * items.length)] as T;
  }

  /** Returns a generator whose numbers do not depend on how many this one draws later. */
  fork(): Random {
    return new Random(this.next() * 2 ** 32);
  }
}

/** The finalizer of MurmurHash3. */
function mix(value: number): number {
  value = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  value = Math.imul(value ^ (value >>> 13), 0xc2b2ae35);
  return (value ^ (value >>> 16)) >>> 0;
}
