import fs from 'node:fs';
import { EmbeddedFile } from '../../../../test/harness/storage/embedded-file.js';
import { TABLES } from '../../../../test/harness/storage/stored-sessions.js';
import { readLastCommit } from './commit-numbers.js';
import { EmbeddedTables } from './embedded-tables.js';
import { dataFileBytes } from './file-check.js';

describe('EmbeddedTables', () => {
  let directory: string;
  let tables: EmbeddedTables;
  beforeEach(async () => {
    const file = new EmbeddedFile();
    await file.fill({ count: 3_000, bytes: (i) => (i % 100 ? 1_000 : 20_000) });
    await file.close();
    tables = new EmbeddedTables((directory = file.directory));
    expect(tables.describe(TABLES[0])).toMatch(/^3,000 sessions/);
  });
  afterEach(async () => {
    jest.restoreAllMocks();
    await tables.close();
  });

  it('deletes a thousand sessions in each commit', async () => {
    const before = readLastCommit(directory);
    await tables.empty(TABLES[0]);
    expect(tables.describe(TABLES[0])).toMatch(/^0 sessions/);
    expect(readLastCommit(directory) - before).toBe(3);
  });

  it('empties a table on a full disk', async () => {
    const bytes = dataFileBytes(directory);
    jest.spyOn(fs, 'statfsSync').mockReturnValue({ bavail: 0, frsize: 4_096, blocks: 1 } as fs.StatsFs);
    jest.spyOn(fs, 'appendFileSync').mockReturnValue(); // The tail of the file is not restored.
    await tables.empty(TABLES[0]);
    expect(tables.describe(TABLES[0])).toMatch(/^0 sessions/);
    expect(dataFileBytes(directory)).toBe(bytes);
  });
});
