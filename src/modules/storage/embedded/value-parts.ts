// Stores a large value in parts of one page each. Source: ADR 0002.
//
// LMDB would give such a value adjacent pages. If it finds none in the free pages that it has loaded, it
// enlarges the file, however many other pages are free. A part fits into any free page.
//
// The row of a session has part 0. The others are in the root database, under a hash of the row's key and
// their number. The last part is shorter than PART_BYTES, and may be empty.
import { hash } from 'node:crypto';
import { type Environment, markFormat } from './environment.js';

/** A page of 4 KiB, without its header and the expiry of a row. Stored files depend on this number. */
export const PART_BYTES = 4_064;
const HASH_BYTES = 20;
const NUMBER_BYTES = 4;
const MAX_NUMBER = 2 ** 32 - 1;

export interface Entry {
  value: Buffer;
  /** The expiry, in milliseconds since the epoch, or Infinity. */
  version: number;
}

export interface Write {
  key: Buffer;
  /** Undefined for a delete. */
  entry?: Entry;
  /** The result of `countParts` before the commit. */
  oldParts: number;
}

/** Returns a row with its whole value, even if it has expired. Throws if the file is damaged. */
export function readEntry({ root, sessions }: Environment, key: Buffer): Entry | undefined {
  const entry = sessions.getEntry(key);
  return entry && { version: entry.version ?? 0, value: joinParts(root, key, entry.value) };
}

/** Returns the whole value of a row. Call this in the turn of the event loop that has read `first`. */
export function joinParts(root: Environment['root'], key: Buffer, first: Buffer): Buffer {
  if (first.length !== PART_BYTES) return first;
  const partKey = partKeysOf(key);
  const parts = [first];
  while (parts.at(-1)!.length === PART_BYTES) {
    const part = root.getBinary(partKey(parts.length));
    if (part) parts.push(part);
    else if (parts.length === 1)
      return first; // Format 5 has whole values of any size.
    else throw new Error('MDB_CORRUPTED: a part of a value is missing');
  }
  return Buffer.concat(parts);
}

/** Returns the number of parts of a row, including the row itself, or 0 if the file lacks the row. */
export function countParts({ root, sessions }: Environment, key: Buffer): number {
  const firstBytes = sessions.getBinaryFast(key)?.length;
  if (firstBytes !== PART_BYTES) return firstBytes === undefined ? 0 : 1;
  const partKey = partKeysOf(key);
  return 1 + root.getKeysCount({ start: partKey(1), end: partKey(MAX_NUMBER) });
}

/** Replaces or removes a row with all its parts. Call this inside a batch, which makes it atomic. */
export function writeEntry({ root, sessions }: Environment, { key, entry, oldParts }: Write): void {
  const part = (number: number) => entry!.value.subarray(number * PART_BYTES, (number + 1) * PART_BYTES);
  const parts = entry ? Math.floor(entry.value.length / PART_BYTES) + 1 : 1;
  void (entry ? sessions.put(key, part(0), entry.version) : sessions.remove(key));
  if (Math.max(parts, oldParts) === 1) return;
  const partKey = partKeysOf(key);
  for (let number = 1; number < parts; number++) void root.put(partKey(number), part(number));
  for (let number = parts; number < oldParts; number++) void root.remove(partKey(number));
  if (parts > 1) markFormat(root);
}

function partKeysOf(rowKey: Buffer): (number: number) => Buffer {
  const digest = hash('sha256', rowKey, 'buffer');
  return (number) => {
    const key = Buffer.allocUnsafe(HASH_BYTES + NUMBER_BYTES);
    digest.copy(key, 0, 0, HASH_BYTES);
    key.writeUInt32BE(number, HASH_BYTES);
    return key;
  };
}
