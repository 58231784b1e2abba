// The child process of `checkRows`. It has the same two arguments, and exits with 0 if it finds no fault.
// Otherwise it crashes, or prints the reason and exits with 1.
import { openSync, statSync } from 'node:fs';
import { ABORT } from 'lmdb';
import { DiskSpace } from './disk-space.js';
import { openRoot, openSessions } from './environment.js';
import { dataFile } from './paths.js';
import { joinParts } from './value-parts.js';

/** How much of the list of free pages is read. The service cannot write meanwhile. */
const CHECKED_FREE_PAGES = 50_000;

const directory = process.argv[2]!;
const roomBytes = Number(process.argv[3]);
try {
  // A lock file that root creates would lock the service out.
  if (process.getuid?.() === 0) {
    const { uid, gid } = statSync(dataFile(directory));
    process.setgid?.(gid);
    process.setuid?.(uid);
  }
  const root = openRoot(directory, { noReadAhead: false, maxFreeSpaceToLoad: CHECKED_FREE_PAGES });
  const sessions = openSessions(root);
  // Both reads run in one turn of the event loop, and therefore see the same commit.
  const { entryCount } = sessions.getStats() as { entryCount: number };
  let rows = 0;
  for (const { key, value, version } of sessions.getRange({ versions: true })) {
    joinParts(root, key, value);
    // A row always has an expiry, unless its value begins on a zeroed page.
    if (version) rows++;
  }
  if (rows !== entryCount) throw new Error(`MDB_CORRUPTED: found ${rows} of ${entryCount} rows`);
  // Only a write reads the list of free pages. This one is never committed.
  root.transactionSync(() => {
    root.putSync(Buffer.from('check'), Buffer.alloc(1024 * 1024));
    root.doesExist(Buffer.from('check')); // Throws if the write has failed.
    return ABORT;
  });
  if (roomBytes > 0)
    new DiskSpace({ directory, root, sessions }, openSync(dataFile(directory), 'r')).reserveForGrowth(
      roomBytes,
    );
  await root.close();
} catch (error) {
  process.stdout.write((error as Error).message);
  process.exitCode = 1;
}
