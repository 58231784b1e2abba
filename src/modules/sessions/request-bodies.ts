import { Injectable } from '@nestjs/common';
import type { FastifyReply } from 'fastify';
import { HttpConnections } from '../../http/connections.js';
import { Problem } from '../../http/problem.js';
import type { Namespace } from '../namespaces/namespaces.js';
import { BufferBudget, SMALL_BYTES, TOO_MANY_VALUES } from './buffer-budget.js';

/** Chunks are joined at this number. A body of single bytes would otherwise need a hundred times its size. */
const MAX_CHUNKS = 1_000;
export const DISCONNECTED = new Problem('bad_request', 'The client disconnected within the request body');

/** Reads request bodies as bytes, whatever their Content-Type. */
@Injectable()
export class RequestBodies {
  constructor(
    private readonly budget: BufferBudget,
    private readonly connections: HttpConnections,
  ) {}

  /** Resolves with the complete body. Rejects with a Problem if it is too large, or if it is a value and exceeds the write budget. */
  async read(reply: FastifyReply, namespace: Namespace, { isValue = false } = {}): Promise<Buffer> {
    const { headers, httpVersion, errored } = reply.raw.req;
    const { max_value_bytes } = namespace.config;
    const length = Number(headers['content-length'] ?? 0);
    if (length > max_value_bytes) throw tooLarge(max_value_bytes);
    if (isValue) namespace.requireBudget(length);
    if (length === 0 && headers['transfer-encoding'] === undefined) return Buffer.alloc(0);
    // Node.js drops the body if the client disconnects while a guard or an interceptor waits.
    if (errored) throw DISCONNECTED;
    // A client of HTTP/1.0 would take the 100 for the response (RFC 9110 section 10.1.1).
    if (headers.expect?.toLowerCase() === '100-continue' && httpVersion !== '1.0') reply.raw.writeContinue();
    const body = await this.receive(reply, max_value_bytes);
    // The storage limits how many small values it works on. Large ones stay reserved until the response is sent.
    if (body.length <= SMALL_BYTES) this.budget.release(reply);
    return body;
  }

  private receive(reply: FastifyReply, maxBytes: number): Promise<Buffer> {
    const { req } = reply.raw;
    return new Promise((resolve, reject) => {
      let chunks: Buffer[] = [];
      let size = 0;
      const stop = (problem: Problem): void => {
        req.removeAllListeners('data');
        chunks = [];
        reject(problem);
      };
      req.on('data', (chunk: Buffer) => {
        size += chunk.length;
        if (size > maxBytes) return stop(tooLarge(maxBytes));
        if (!this.budget.reserve(reply, size)) return stop(TOO_MANY_VALUES);
        if (chunks.push(chunk) === MAX_CHUNKS) chunks = [Buffer.concat(chunks)];
      });
      req.on('end', () => resolve(chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks)));
      req.on('error', () => stop(DISCONNECTED));
      this.connections.of(req).onBodyFault(stop);
    });
  }
}

function tooLarge(maxBytes: number): Problem {
  return new Problem('too_large', `The value is larger than ${maxBytes} bytes`);
}
