import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

/** The functions that `test/harness/jest/environment.js` calls after a test file. Undefined outside Jest. */
const { afterTestFile } = globalThis as { afterTestFile?: (() => void)[] };
const directories: string[] = [];

/**
 * Creates an empty directory that only the current user can enter, and returns its path.
 *
 * The directory is removed after the last `afterAll` hook of the test file, so hooks can first stop the
 * processes that use it. Outside a test file, as in the benchmark, it is removed when the process exits.
 */
export function temporaryDirectory(): string {
  const directory = mkdtempSync(path.join(tmpdir(), 'kask-'));
  directories.push(directory);
  return directory;
}

function removeDirectories(): void {
  // A process that has just been killed can still write to its directory, which fails a first attempt.
  for (const directory of directories) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
}

if (afterTestFile) afterTestFile.push(removeDirectories);
else process.once('exit', removeDirectories);
