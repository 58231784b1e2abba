import { Injectable } from '@nestjs/common';
import type { FastifyReply } from 'fastify';
import { namespacesOf } from '../../config/namespaces.js';
import { Settings } from '../../config/settings.js';
import { afterHandler } from '../../http/connection.js';
import { HttpConnections } from '../../http/connections.js';
import { Problem } from '../../http/problem.js';

/** Values up to this size, in bytes, are never refused: the limit of connections also limits their memory. */
const FREE_BYTES = 8 * 1024;

/** Values up to this size, in bytes, have a pool of their own, so that they never wait for large ones. */
const SMALL_BYTES = 64 * 1024;
const SMALL_POOL_BYTES = 16 * 1024 * 1024;

/** The pool for larger values has room for four of the maximum size, but at least this many bytes. */
const LARGE_POOL_BYTES = 8 * 1024 * 1024;
/** How long a client may take for a large value, in milliseconds, before its connection may be closed for another client. */
const LARGE_GRACE_MS = 5_000;

export const TOO_MANY_VALUES = new Problem('unavailable', 'Too many large values are in transit', {
  'retry-after': '1',
});

/** Limits the memory for values in transit: request bodies that are not stored yet, and responses that are not read yet. */
@Injectable()
export class BufferBudget {
  private readonly small: BufferPool;
  private readonly large: BufferPool;

  constructor(settings: Settings, connections: HttpConnections) {
    const maxValueBytes = Math.max(...namespacesOf(settings).map((each) => each.max_value_bytes));
    this.small = new BufferPool(connections, SMALL_POOL_BYTES, 0);
    this.large = new BufferPool(connections, Math.max(LARGE_POOL_BYTES, 4 * maxValueBytes), LARGE_GRACE_MS);
  }

  /**
   * Reserves memory for the size that a value has reached, until the end of the response. If the client disconnects, the storage
   * may still have the value, so the reservation lasts until the handler ends. Returns false if there is not enough memory.
   */
  reserve(reply: FastifyReply, bytes: number): boolean {
    const { raw } = reply;
    // If the client has disconnected, a reservation would never be released.
    if (bytes <= FREE_BYTES || raw.closed) return true;
    if (!this.small.has(reply) && !this.large.has(reply))
      raw.on('close', () => afterHandler(raw, () => this.release(reply)));
    if (bytes <= SMALL_BYTES) return this.small.reserve(reply, bytes);
    this.small.release(reply);
    return this.large.reserve(reply, bytes);
  }

  private release(reply: FastifyReply): void {
    this.small.release(reply);
    this.large.release(reply);
  }
}

class BufferPool {
  private reservedBytes = 0;
  private readonly reservations = new Map<FastifyReply, number>();

  constructor(
    private readonly connections: HttpConnections,
    private readonly maxBytes: number,
    private readonly graceMs: number,
  ) {}

  has(reply: FastifyReply): boolean {
    return this.reservations.has(reply);
  }

  /**
   * If the pool is full, closes the connections of the slowest clients. An empty pool takes a value of any size, because the
   * storage may have values from before `max_value_bytes` was lowered.
   */
  reserve(reply: FastifyReply, bytes: number): boolean {
    const more = bytes - (this.reservations.get(reply) ?? 0);
    while (this.reservedBytes > 0 && this.reservedBytes + more > this.maxBytes) {
      const slowest = this.slowestClient();
      if (!slowest || slowest === reply) return false;
      this.release(slowest);
      const { req } = slowest.raw;
      const connection = this.connections.of(req);
      connection.close(req.complete ? 'slow_reader' : 'slow_request');
      // Drops the body now. Node reports the closed connection only after it has read all others.
      connection.failBody(TOO_MANY_VALUES);
    }
    this.reservations.set(reply, bytes);
    this.reservedBytes += more;
    return true;
  }

  release(reply: FastifyReply): void {
    this.reservedBytes -= this.reservations.get(reply) ?? 0;
    this.reservations.delete(reply);
  }

  /** Returns the oldest request whose client has had enough time to send the body or to read the response. */
  private slowestClient(): FastifyReply | undefined {
    const now = performance.now();
    let slowest: FastifyReply | undefined;
    let longestMs = this.graceMs;
    for (const reply of this.reservations.keys()) {
      const { raw } = reply;
      // Not `reply.elapsedTime`, which includes the time that a pipelined request has waited.
      const elapsedMs = now - this.connections.of(raw.req).idleSince;
      const waitsForClient = !raw.req.complete || raw.writableEnded;
      if (!waitsForClient || elapsedMs <= longestMs) continue;
      slowest = reply;
      longestMs = elapsedMs;
    }
    return slowest;
  }
}
