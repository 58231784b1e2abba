/** V8 would wait for 64 MiB of unused buffers, or start a slow major collection. */
const COLLECT_AFTER_BYTES = 1.5 * 1024 * 1024;

let unusedBytes = 0;

/** Starts a minor garbage collection when enough bytes of buffers are no longer used. main.ts provides `gc`. */
export function countUnusedBytes(bytes: number): void {
  unusedBytes += bytes;
  if (unusedBytes < COLLECT_AFTER_BYTES) return;
  unusedBytes = 0;
  globalThis.gc?.({ type: 'minor' });
}
