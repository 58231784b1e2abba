import type { IncomingMessage } from 'node:http';

/** V8 would wait for 64 MiB of unused buffers, or start a slow major collection. */
const COLLECT_AFTER_BYTES = 1.5 * 1024 * 1024;

let bytesSinceCollection = 0;

/** Counts a buffer that only one request needs: a part of its body, or a value from the storage. */
export function countTemporaryBytes(bytes: number): void {
  bytesSinceCollection += bytes;
}

/**
 * Starts a minor garbage collection if enough bytes were counted. Do not call it while the request still uses its buffers:
 * a buffer that survives two collections stays until a major one. main.ts provides `gc`.
 */
export function collectTemporaryBuffers(): void {
  if (bytesSinceCollection < COLLECT_AFTER_BYTES) return;
  bytesSinceCollection = 0;
  globalThis.gc?.({ type: 'minor' });
}

/** Reads and drops the rest of a request body. Node.js would do that after the response, but then nothing counts it. */
export function dropBody(request: IncomingMessage): void {
  request.resume().on('data', (chunk: Buffer) => {
    countTemporaryBytes(chunk.length);
    collectTemporaryBuffers();
  });
}
