import type { IncomingMessage } from 'node:http';
import { Injectable } from '@nestjs/common';
import { Problem } from '../../http/problem.js';
import { countTemporaryBytes } from '../../http/temporary-buffers.js';
import type { Namespace } from '../namespaces/namespaces.js';
import { BufferBudget, SMALL_BYTES, TOO_MANY_VALUES } from './buffer-budget.js';
import type { SessionRequest } from './session-request.js';

/** Chunks are joined at this number. A body of single bytes would otherwise need a hundred times its size. */
const MAX_CHUNKS = 1_000;
const EMPTY = Buffer.alloc(0);
const DISCONNECTED = new Problem('bad_request', 'The client disconnected within the request body');

/** Reads request bodies as bytes, whatever their Content-Type. */
@Injectable()
export class RequestBodies {
  constructor(private readonly budget: BufferBudget) {}

  /** Returns the complete body. Throws a Problem if it is too large, or if it is a value and exceeds the write budget. */
  read(request: SessionRequest, { isValue = false } = {}): Promise<Buffer> | Buffer {
    const { namespace, raw, rawResponse } = request;
    const length = Number(raw.headers['content-length'] ?? 0);
    if (length > namespace.config.max_value_bytes) throw tooLarge(namespace);
    if (isValue) namespace.requireBudget(length);
    if (length === 0 && !isChunked(raw)) return EMPTY;
    // A client of HTTP/1.0 would take the 100 for the response (RFC 9110 section 10.1.1).
    if (raw.headers.expect?.toLowerCase() === '100-continue' && raw.httpVersion !== '1.0')
      rawResponse.writeContinue();
    return this.receive(request);
  }

  private receive(request: SessionRequest): Promise<Buffer> {
    const { namespace, raw, rawResponse, connection } = request;
    const { max_value_bytes } = namespace.config;
    return new Promise((resolve, reject) => {
      let chunks: Buffer[] = [];
      let size = 0;
      const stop = (problem: Problem): void => {
        raw.removeAllListeners('data');
        countTemporaryBytes(size);
        chunks = [];
        size = 0;
        reject(problem);
      };
      raw.on('data', (chunk: Buffer) => {
        size += chunk.length;
        if (size > max_value_bytes) return stop(tooLarge(namespace));
        if (!this.budget.reserve(request, size)) return stop(TOO_MANY_VALUES);
        if (chunks.push(chunk) === MAX_CHUNKS) chunks = [Buffer.concat(chunks)];
      });
      raw.on('end', () => {
        countTemporaryBytes(size);
        // The storage limits how many small values it works on. Large ones stay reserved until the response is sent.
        if (size <= SMALL_BYTES) request.bufferPool?.release(request);
        resolve(chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks));
      });
      raw.on('error', () => {
        request.isAborted = true;
        stop(DISCONNECTED);
      });
      const abort = (problem: Problem): void => {
        rawResponse.shouldKeepAlive = false;
        stop(problem);
      };
      connection.abortBody = abort;
      raw.on('close', () => {
        // The body of the next request may have begun.
        if (connection.abortBody === abort) connection.abortBody = undefined;
      });
    });
  }

  /** Closes the connection after the response if a large body is incomplete. Call it before an error response. */
  closeIfLarge({ raw, rawResponse, connection }: SessionRequest): void {
    const isSmall = !isChunked(raw) && Number(raw.headers['content-length'] ?? 0) <= SMALL_BYTES;
    if (!raw.complete && !isSmall) connection.closeAfterBody(raw, rawResponse);
  }
}

function isChunked({ headers }: IncomingMessage): boolean {
  return headers['transfer-encoding'] !== undefined;
}

function tooLarge({ config }: Namespace): Problem {
  return new Problem('too_large', `The value is larger than ${config.max_value_bytes} bytes`);
}
