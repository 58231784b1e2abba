/**
 * The judgement of a read:
 *
 * - `ok`: the answer is right.
 * - `absent`: a session that should exist was not found.
 * - `outdated`: the value is from neither the last acknowledged write nor a later one.
 * - `alive`: a session was found after its logout, or although it was never written.
 * - `undone`: a session was found after a final logout that got 204.
 */
export type ReadVerdict = 'ok' | 'absent' | 'outdated' | 'alive' | 'undone';

/**
 * Decides what a read of one session may return: the last change that was acknowledged before the read began,
 * or any later change, because a request that fails or still runs may apply. A change is a write, or a delete
 * (`undefined`). Changes count in the order in which they begin, so the caller must not acknowledge a change
 * that an earlier one can overtake.
 */
export class SessionModel<Value extends string | number> {
  /** Set this after a final logout that got 204. Later reads must find nothing, even after a write. */
  isClosed = false;
  private readonly changes: (Value | undefined)[] = [undefined];
  private acknowledged = 0;

  /** The value of the last acknowledged change. */
  get value(): Value | undefined {
    return this.changes[this.acknowledged];
  }

  /** Call this before the request is sent. Returns a function that records the acknowledgement. */
  beginChange(value: Value | undefined): () => void {
    const index = this.changes.push(value) - 1;
    return () => (this.acknowledged = Math.max(this.acknowledged, index));
  }

  /** Records a change that every later read has to return. */
  set(value: Value | undefined): void {
    this.beginChange(value)();
  }

  /** Call this before the request is sent. Returns a function that judges the answer. */
  beginRead(): (found: Value | undefined) => ReadVerdict {
    const { acknowledged, isClosed, value } = this;
    return (found) => {
      if (isClosed) return found === undefined ? 'ok' : 'undone';
      if (this.changes.includes(found, acknowledged)) return 'ok';
      if (found === undefined) return 'absent';
      return value === undefined ? 'alive' : 'outdated';
    };
  }
}
