import { Injectable } from '@nestjs/common';
import { LoadSheddingService } from '../storage/load-shedding/load-shedding.service.js';
import { LockedError } from './lock-errors.js';

/**
 * The most requests for one lock in this process. A browser with HTTP/2 sends a few dozen at once. Further
 * ones are refused, so that a flood on one session leaves the connections to other sessions.
 */
const MAX_REQUESTS_PER_LOCK = 32;

/** One request in the queue of a lock. */
export class Turn {
  private isWoken = false;
  private endSleep: (() => void) | undefined;

  constructor(private readonly shedding: LoadSheddingService) {}

  /**
   * Resolves after `ms`, or as soon as the request has been woken since its last sleep. Rejects with a
   * LockedError if too many connections of the process wait already.
   */
  async sleep(ms: number): Promise<void> {
    if (!this.isWoken) {
      if (!this.shedding.mayWaitForLock) throw new LockedError(false);
      this.shedding.lockWaiters++;
      let timer: NodeJS.Timeout | undefined;
      await new Promise<void>((resolve) => (timer = setTimeout((this.endSleep = resolve), ms)));
      clearTimeout(timer);
      this.shedding.lockWaiters--;
    }
    this.isWoken = false;
  }

  wake(): void {
    this.isWoken = true;
    this.endSleep?.();
  }
}

/**
 * Lets the requests of this process contend for a lock one after another, in the order of their arrival. The
 * others wait in memory, so a burst costs the storage no more than one request does.
 */
@Injectable()
export class LockQueues {
  private readonly queues = new Map<string, Turn[]>();

  constructor(private readonly shedding: LoadSheddingService) {}

  get isEmpty(): boolean {
    return this.queues.size === 0;
  }

  /**
   * Calls `contend` when all earlier requests for the lock have ended. Rejects with a LockedError if that is
   * not before `until`, a time of `performance.now()`, or if too many requests wait.
   */
  async run<T>(lockId: string, until: number, contend: (turn: Turn) => Promise<T>): Promise<T> {
    const queue = this.queues.getOrInsert(lockId, []);
    if (queue.length >= MAX_REQUESTS_PER_LOCK) throw new LockedError(false);
    const turn = new Turn(this.shedding);
    queue.push(turn);
    try {
      if (queue[0] !== turn) await turn.sleep(Math.max(until - performance.now(), 0));
      if (queue[0] !== turn) throw new LockedError(true);
      return await contend(turn);
    } finally {
      const position = queue.indexOf(turn);
      queue.splice(position, 1);
      if (queue.length === 0) this.queues.delete(lockId);
      else if (position === 0) this.wake(lockId);
    }
  }

  /** Lets the first request for a lock try at once. */
  wake(lockId: string): void {
    this.queues.get(lockId)?.[0]?.wake();
  }
}
