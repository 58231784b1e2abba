import type { Claim, ClaimStore } from '../storage/claim.store.js';
import type { RequestContext } from '../storage/request-context.service.js';
import type { Row } from '../storage/session.store.js';

/** The TTL of a waiting claim. It outlasts the wait of a request, and soon ends if the process is killed. */
const WAITING_TTL_SECONDS = 2;

export interface ContenderOptions {
  /** The rows of the session. It has two during a move, and a contender claims both. */
  readonly rows: readonly Row[];
  readonly owner: string;
  readonly leaseSeconds: number;
  /** Whether a failed attempt is followed by another. */
  readonly waits: boolean;
  /** Names the slots of this process. No other contender for the same session may use them meanwhile. */
  readonly processId: string;
  /** Returns the version and the present time for a new claim. */
  readonly stamp: () => Pick<Claim, 'version' | 'since'>;
  readonly context: RequestContext;
}

/**
 * Tries to take the lock of a session for one request, with plain reads and writes.
 *
 * A contender writes its claim, and then lists all claims. Of two that do so at the same time, at least one
 * sees the other. So a contender that finds only its own claim has the lock, and any other withdraws. It then
 * leaves a waiting claim, which lets the earliest contender of all processes try first.
 *
 * Each process reuses two slots, so the list never grows with the number of pages.
 * Source: docs/change/locks.md.
 */
export class Contender {
  /** The claims that may be stored. The caller has to remove them unless its client gets the lock. */
  readonly claims = new Set<Claim>();
  /** When the present holder took the lock, by the last attempt. Undefined if that attempt saw no holder. */
  heldSince: number | undefined;
  private isQueued = false;

  constructor(
    private readonly store: ClaimStore,
    private readonly options: ContenderOptions,
  ) {}

  /** Makes one attempt, and resolves with whether the client has the lock. */
  async tryLock(): Promise<boolean> {
    const { rows, context, leaseSeconds, waits } = this.options;
    // This list also protects the slot, in which an earlier request to this process may have the lock.
    const rivals = this.findRivals(await listClaims(this.store, rows, context));
    this.heldSince = rivals.find(({ isWaiting }) => !isWaiting)?.since;
    const mine = rivals.length > 0 ? [] : await this.put({ isWaiting: false, ttlSeconds: leaseSeconds });
    if (mine.length > 0 && (await this.isAlone(mine))) return true;
    if (waits && !this.isQueued)
      await this.put({ isWaiting: true, ttlSeconds: WAITING_TTL_SECONDS, since: context.timestamp });
    this.isQueued = true;
    await Promise.all(mine.map((claim) => this.store.remove(claim, context)));
    for (const claim of mine) this.claims.delete(claim);
    return false;
  }

  /**
   * Returns the claims of other clients that have the lock, or have waited longer. A client that repeats its
   * request after a lost response has the lock already, so no waiting client can go first.
   */
  private findRivals(claims: readonly Claim[]): Claim[] {
    const { owner: me, context } = this.options;
    const isRepeat = claims.some(({ owner, isWaiting }) => owner === me && !isWaiting);
    const isEarlier = ({ since, owner }: Claim): boolean =>
      since < context.timestamp || (since === context.timestamp && owner < me);
    return claims.filter((each) => each.owner !== me && (!each.isWaiting || (!isRepeat && isEarlier(each))));
  }

  /**
   * Whether the list has these claims, and none by which another client takes the lock. A claim is missing if
   * it has expired in a pause, or if a fallback has sent the list to another datacenter.
   */
  private async isAlone(mine: readonly Claim[]): Promise<boolean> {
    const { rows, owner, context } = this.options;
    const active = (await listClaims(this.store, rows, context)).filter(({ isWaiting }) => !isWaiting);
    const isListed = ({ row, slot, version }: Claim): boolean =>
      active.some((each) => each.row === row && each.slot === slot && each.version === version);
    return mine.every(isListed) && active.every((each) => each.owner === owner);
  }

  private async put(fields: Pick<Claim, 'isWaiting' | 'ttlSeconds'> & Partial<Claim>): Promise<Claim[]> {
    const { rows, owner, processId, stamp, context } = this.options;
    const shared = { slot: fields.isWaiting ? `${processId}:waiting` : processId, owner, ...stamp() };
    const claims = rows.map((row) => ({ row, ...shared, ...fields }));
    for (const claim of claims) this.claims.add(claim);
    await Promise.all(claims.map((claim) => this.store.put(claim, context)));
    return claims;
  }
}

/** Returns the claims in all rows of a session. */
export async function listClaims(
  store: ClaimStore,
  rows: readonly Row[],
  context: RequestContext,
): Promise<Claim[]> {
  return (await Promise.all(rows.map((row) => store.list(row, context)))).flat();
}
