/** Items in the order of their deadlines. Items with equal deadlines stay in the order of their arrival. */
export class DeadlineQueue<Item extends { endsAt: number }> {
  readonly #items: Item[] = [];

  get size(): number {
    return this.#items.length;
  }

  /** The earliest deadline, or Infinity without items. */
  get firstEndsAt(): number {
    return this.#items[0]?.endsAt ?? Infinity;
  }

  add(item: Item): void {
    this.#items.splice(this.#countUntil(item.endsAt), 0, item);
  }

  /** Removes and returns all items that end at `time` or earlier. */
  takeUntil(time: number): Item[] {
    return this.#items.splice(0, this.#countUntil(time));
  }

  /** Removes and returns the first item that ends after `time`, or the last item if none does. */
  takeAfter(time: number): Item | undefined {
    const index = this.#countUntil(time);
    if (index === 0) return this.#items.shift();
    return this.#items.splice(Math.min(index, this.size - 1), 1)[0];
  }

  takeLast(): Item | undefined {
    return this.#items.pop();
  }

  #countUntil(time: number): number {
    let [low, high] = [0, this.size];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#items[middle] as Item).endsAt <= time) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
