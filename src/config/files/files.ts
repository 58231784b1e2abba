import { isUtf8 } from 'node:buffer';
import { closeSync, lstatSync, openSync, readSync, statSync } from 'node:fs';
import { dirname } from 'node:path';

/** Why a file cannot be read. Does not contain the path, which may be a key that was pasted in its place. */
export class FileReadFailure {
  constructor(readonly reason: string) {}
}

/**
 * The size limit of each kind of file. A ConfigMap or Secret of Kubernetes has at most 1 MiB, and a bundle of
 * all public authorities a quarter of that.
 */
export const MAX_FILE_BYTES = { document: 1024 * 1024, pem: 1024 * 1024, secret: 64 * 1024 } as const;

export interface ReadOptions {
  maxBytes: number;
  /** Whether the file may be a pipe, as in `<(command)`. A second read of a pipe finds nothing, or hangs. */
  allowsPipe?: boolean;
}

/**
 * Reads a file of at most `maxBytes`. Returns a failure instead of throwing. Counts the bytes, because a
 * device or a pipe reports no size, and may have no end.
 */
export function readBytes(file: string, { maxBytes, allowsPipe }: ReadOptions): Buffer | FileReadFailure {
  let descriptor: number | undefined;
  try {
    if (!allowsPipe && isPipe(file)) return new FileReadFailure('is a pipe, and so can be read only once');
    descriptor = openSync(file, 'r');
    const buffer = Buffer.alloc(maxBytes + 1);
    for (let size = 0; size <= maxBytes;) {
      const count = readSync(descriptor, buffer, { offset: size });
      if (count === 0) return Buffer.from(buffer.subarray(0, size));
      size += count;
    }
    return new FileReadFailure(`is larger than the limit of ${maxBytes / 1024} KiB`);
  } catch (error) {
    return new FileReadFailure(`cannot be read (${errorCode(error)})`);
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

export function isPipe(file: string): boolean {
  try {
    return statSync(file).isFIFO();
  } catch {
    return false;
  }
}

/** Like `readBytes`, but returns the text of a UTF-8 file, without a byte order mark. */
export function readText(
  file: string,
  options: ReadOptions = { maxBytes: MAX_FILE_BYTES.document },
): string | FileReadFailure {
  const bytes = readBytes(file, options);
  if (bytes instanceof FileReadFailure) return bytes;
  // No text has a NUL, but UTF-16 without a byte order mark has many, and is otherwise valid as UTF-8.
  if (!isUtf8(bytes) || bytes.includes(0)) return new FileReadFailure('is not UTF-8');
  return new TextDecoder().decode(bytes);
}

/**
 * Returns the path, or its nearest parent that exists. A broken link exists: no directory can be created in
 * its place.
 */
export function findNearestExisting(path: string): string {
  try {
    lstatSync(path);
    return path;
  } catch (error) {
    if (!['ENOENT', 'ENOTDIR'].includes(errorCode(error))) throw error;
    return findNearestExisting(dirname(path));
  }
}

/** Returns the limit of `ulimit -n`, or undefined if /proc shows none. */
export function openFilesLimit(): number | undefined {
  const limits = readText('/proc/self/limits');
  if (typeof limits !== 'string') return undefined;
  const [, limit] = /^Max open files +(\d+)/m.exec(limits) ?? [];
  return limit === undefined ? undefined : Number(limit);
}

/** Returns the code of a Node.js error, such as `ENOENT`. Unlike the message, the code contains no path. */
export function errorCode(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? 'unknown error';
}
