import type { IncomingMessage } from 'node:http';

/** The memory that all connections together may need beyond FREE_BYTES each. Above half of it, slow connections are closed. */
const MAX_BYTES = 8 * 1024 * 1024;
/** Enough for one request with 2 KiB of headers, which is therefore never refused. */
const FREE_BYTES = 16 * 1024;

/** Estimates of the heap that a request needs: for itself, each header field, and each byte of its head, which is copied. */
const BYTES_PER_REQUEST = 8 * 1024;
const BYTES_PER_FIELD = 100;
const COPIES = 3;

/**
 * Node keeps the body of a pipelined request in the pieces in which it arrived, and each may be a single byte. Reading stops
 * after one read of 64 KiB, which has room for so many pieces.
 */
const BYTES_PER_PIECE = 200;
const MAX_PIECES = 11_000;

export interface BudgetedConnection {
  /** Whether the connection is open, and the service waits for its client. */
  readonly isWaitingForClient: boolean;
  close(reason: 'memory'): void;
}

/**
 * Limits the memory of all connections for pipelined requests, large heads and large responses other than values. A closed
 * connection keeps its memory until the end of that turn of the event loop, in which all other connections may be read. So
 * closing connections only makes room for later requests, and the limit itself is enforced by refusing.
 */
export class RequestBudget {
  private reservedBytes = 0;
  /** The oldest first. */
  private readonly reservations = new Map<BudgetedConnection, number>();

  /** Replaces the reservation of a connection. Returns false if there is not enough memory. */
  reserve(connection: BudgetedConnection, totalBytes: number): boolean {
    const bytes = Math.max(0, totalBytes - FREE_BYTES);
    const more = bytes - (this.reservations.get(connection) ?? 0);
    if (more > 0 && this.reservedBytes + more > MAX_BYTES / 2) this.closeSlowest(more, connection);
    if (this.reservedBytes + more > MAX_BYTES) return false;
    this.reservedBytes += more;
    if (bytes > 0) this.reservations.set(connection, bytes);
    else this.reservations.delete(connection);
    return true;
  }

  private closeSlowest(neededBytes: number, spared: BudgetedConnection): void {
    let missingBytes = neededBytes;
    for (const [connection, bytes] of this.reservations) {
      if (connection === spared || !connection.isWaitingForClient) continue;
      connection.close('memory');
      missingBytes -= bytes;
      if (missingBytes <= 0) return;
    }
  }
}

/** The share of one connection in the budget. */
export class RequestMemory {
  /** The first request is being served, and the others are pipelined. */
  private requests: { bytes: number; pieces: number }[] = [];

  constructor(
    private readonly budget: RequestBudget,
    private readonly connection: BudgetedConnection,
  ) {}

  /** Returns false if there is not enough memory. */
  addRequest({ url = '', rawHeaders }: IncomingMessage, isPipelined: boolean): boolean {
    const headBytes = rawHeaders.reduce((sum, text) => sum + text.length, url.length);
    const bytes = BYTES_PER_REQUEST + (BYTES_PER_FIELD * rawHeaders.length) / 2 + COPIES * headBytes;
    this.requests.push({ bytes, pieces: isPipelined ? bodyBytesOf(rawHeaders) : 0 });
    if (this.reserve()) return true;
    this.requests.pop();
    return false;
  }

  /** Adds the response to the first request. Returns false if there is not enough memory. */
  addResponse(length: number): boolean {
    const [first] = this.requests;
    if (!first) return true;
    first.bytes += COPIES * length;
    if (this.reserve()) return true;
    first.bytes -= COPIES * length;
    return false;
  }

  /** Releases all requests but the latest ones. */
  keepLatest(count: number): void {
    if (this.requests.length <= count) return;
    this.requests = this.requests.slice(this.requests.length - count);
    this.reserve();
  }

  private reserve(): boolean {
    const bytes = this.requests.reduce((sum, request) => sum + request.bytes, 0);
    const pieces = this.requests.reduce((sum, request) => sum + request.pieces, 0);
    return this.budget.reserve(this.connection, bytes + BYTES_PER_PIECE * Math.min(pieces, MAX_PIECES));
  }
}

/** Infinity for a chunked body. The first use of `headers` would copy the head of a request that may then be refused. */
function bodyBytesOf(rawHeaders: string[]): number {
  const valueOf = (name: string) =>
    rawHeaders.find((_, i) => i % 2 === 1 && rawHeaders[i - 1]?.toLowerCase() === name);
  return valueOf('transfer-encoding') === undefined ? Number(valueOf('content-length')) || 0 : Infinity;
}
