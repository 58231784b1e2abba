import { lstatSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';

/** Why a file cannot be read. Does not contain the path, which may be a key that was pasted in its place. */
export class FileReadFailure {
  constructor(readonly reason: string) {}
}

/** Reads a UTF-8 file. Returns a failure instead of throwing. */
export function readText(file: string): string | FileReadFailure {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(readFileSync(file));
  } catch (error) {
    const code = errorCode(error);
    return new FileReadFailure(
      code === 'ERR_ENCODING_INVALID_ENCODED_DATA' ? 'is not UTF-8' : `cannot be read (${code})`,
    );
  }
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

/** Returns the limit of `ulimit -n`, or that of `ulimit -v` in bytes; undefined if /proc shows none. */
export function processLimit(resource: 'open files' | 'address space'): number | undefined {
  const limits = readText('/proc/self/limits');
  if (typeof limits !== 'string') return undefined;
  const [, limit] = new RegExp(`^Max ${resource} +(\\d+)`, 'm').exec(limits) ?? [];
  return limit === undefined ? undefined : Number(limit);
}

/** Returns the code of a Node.js error, such as `ENOENT`. Unlike the message, the code contains no path. */
export function errorCode(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? 'unknown error';
}
