import path from 'node:path';
import type { Settings } from '../../../config/settings.js';
import { openEnvironment } from './environment.js';
import { GroupCommit } from './group-commit.js';
import { rowRange } from './record.js';

/** Sessions deleted by one commit. */
const MAX_SESSIONS = 250;

/** The tables in the file of a stopped service. */
export class EmbeddedTables {
  private readonly environment;
  private readonly commits;

  /** Throws a StorageError if a process uses the file. */
  constructor(settings: Settings) {
    this.environment = openEnvironment(path.resolve(settings.embedded.path));
    this.commits = new GroupCommit(this.environment);
  }

  /** Expired sessions count until they are deleted. */
  describe(table: string): string {
    const count = this.environment.sessions.getKeysCount(rowRange(table));
    return `${count.toLocaleString('en')} sessions`;
  }

  /** Deletes all sessions of a table. */
  async empty(table: string): Promise<void> {
    const range = { ...rowRange(table), limit: MAX_SESSIONS };
    for (;;) {
      const keys = [...this.environment.sessions.getKeys(range)].map(String);
      if (keys.length === 0) return;
      await this.commits.write((batch) => {
        for (const key of batch.space.reserveForSome(keys)) batch.delete(key);
      });
    }
  }

  async close(): Promise<void> {
    await this.environment.root.close();
  }
}
