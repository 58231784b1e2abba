import { Injectable } from '@nestjs/common';
import { namespacesOf } from '../../config/namespaces.js';
import { Settings } from '../../config/settings.js';
import { Problem } from '../../http/problem.js';
import { addTo, removeFrom } from '../../http/transient-items.js';
import type { SessionRequest } from './session-request.js';

/** Values up to this size, in bytes, have a pool of their own, so that they never wait for large ones. */
export const SMALL_BYTES = 64 * 1024;
const SMALL_POOL_BYTES = 16 * 1024 * 1024;

/** The pool for larger values has room for four of the maximum size, but at least this many bytes. */
const LARGE_POOL_BYTES = 32 * 1024 * 1024;
/** How long a client may take for a large value, in milliseconds, before its connection may be closed for another client. */
const LARGE_GRACE_MS = 5_000;

export const TOO_MANY_VALUES = new Problem('unavailable', 'Too many large values are in transit', {
  'retry-after': '1',
});

/** Limits the memory for values in transit: request bodies that are not stored yet, and responses that are not read yet. */
@Injectable()
export class BufferBudget {
  private readonly small = new BufferPool(SMALL_POOL_BYTES, 0);
  private readonly large: BufferPool;

  constructor(settings: Settings) {
    const max_value_bytes = Math.max(...namespacesOf(settings).map((each) => each.max_value_bytes));
    this.large = new BufferPool(Math.max(LARGE_POOL_BYTES, 4 * max_value_bytes), LARGE_GRACE_MS);
  }

  /** Reserves memory for the size that a value has reached. Returns false if there is not enough. */
  reserve(request: SessionRequest, bytes: number): boolean {
    const pool = bytes <= SMALL_BYTES ? this.small : this.large;
    if (request.bufferPool !== pool) request.bufferPool?.release(request);
    return pool.reserve(request, bytes);
  }
}

class BufferPool {
  private reservedBytes = 0;
  private readonly requests: SessionRequest[] = [];

  constructor(
    private readonly maxBytes: number,
    private readonly graceMs: number,
  ) {}

  /** If the pool is full, closes the connections of the slowest clients. */
  reserve(request: SessionRequest, bytes: number): boolean {
    const more = bytes - request.reservedBytes;
    while (this.reservedBytes + more > this.maxBytes) {
      const slowest = this.slowestClient();
      if (!slowest || slowest === request) return false;
      this.release(slowest);
      slowest.connection.close(slowest.raw.complete ? 'slow_reader' : 'slow_request');
    }
    if (request.bufferPool !== this) addTo(this.requests, request, 'bufferIndex');
    request.bufferPool = this;
    request.reservedBytes = bytes;
    this.reservedBytes += more;
    return true;
  }

  release(request: SessionRequest): void {
    removeFrom(this.requests, request, 'bufferIndex');
    this.reservedBytes -= request.reservedBytes;
    request.reservedBytes = 0;
    request.bufferPool = undefined;
  }

  /** Returns the oldest request whose client has had enough time to send the body or to read the response. */
  private slowestClient(): SessionRequest | undefined {
    let slowest: SessionRequest | undefined;
    let latestStart = performance.now() - this.graceMs;
    for (const request of this.requests) {
      const waitsForClient = !request.raw.complete || request.rawResponse.writableEnded;
      if (!waitsForClient || request.startedAt >= latestStart) continue;
      slowest = request;
      latestStart = request.startedAt;
    }
    return slowest;
  }
}
