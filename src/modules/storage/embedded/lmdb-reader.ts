// The child process of `migrate`, because LMDB crashes on a damaged file. It answers each message with the
// next rows, then with none, or with the reason of a failure. Tests run this file without compiling it.
import { hash } from 'node:crypto';
import { open } from 'lmdb';

/** The table, a NUL and the key; the value; and the expiry in milliseconds since the epoch, or Infinity. */
export type LmdbRow = [key: string, value: Buffer, expiresAt: number];

/** Format 6 continues a value of this size in parts, of which the last one is shorter. */
const PART_BYTES = 4_064;
const BINARY = { keyEncoding: 'binary', encoding: 'binary' } as const;
/** Adjacent rows are scattered over the file, so reading ahead would only evict what is needed. */
const OPTIONS = { ...BINARY, noSubdir: false, overlappingSync: false, noReadAhead: true };

function* readRows(directory: string): Generator<LmdbRow> {
  const root = open<Buffer, Buffer>(directory, OPTIONS);
  // A service registers as a reader inside a write transaction, and refuses a file that has a reader.
  const sessions = root.transactionSync(() => {
    if (/^\s*\d+\s/m.test(root.readerList())) throw new Error('another process uses it');
    const format = root.getBinary(Buffer.from('format'))?.toString() ?? '6';
    if (format !== '5' && format !== '6') throw new Error(`it has format ${format}`);
    const database = root.openDB<Buffer, Buffer>({ name: 'sessions', useVersions: true, ...BINARY });
    root.useReadTransaction().done();
    return database;
  });
  let { entryCount: missing } = sessions.getStats() as { entryCount: number };
  for (const { key, value, version } of sessions.getRange({ versions: true })) {
    const parts = [value];
    while (parts.at(-1)!.length === PART_BYTES) {
      const partKey = hash('sha256', key, 'buffer').subarray(0, 24);
      partKey.writeUInt32BE(parts.length, 20);
      const part = root.getBinary(partKey);
      if (!part && parts.length === 1) break; // Format 5 has whole values of any size.
      if (!part) throw new Error('it is damaged');
      parts.push(part);
    }
    if (version) missing--; // Only a row on a zeroed page has no expiry.
    yield [key.toString(), Buffer.concat(parts), version ?? 0];
  }
  if (missing !== 0) throw new Error('it is damaged');
}

const rows = readRows(process.argv[2]!);
process.on('message', () => {
  const batch: LmdbRow[] = [];
  try {
    for (let bytes = 0, row; bytes < 256 * 1024 && (row = rows.next().value as LmdbRow | undefined);) {
      batch.push(row);
      bytes += row[0].length + row[1].length;
    }
    process.send!(batch);
  } catch (error) {
    process.send!((error as Error).message);
  }
});
