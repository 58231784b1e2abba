import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { PinoLogger } from 'nestjs-pino';
import { Registry } from 'prom-client';
import { Settings } from '../../src/config/settings.js';
import { Metrics } from '../../src/modules/metrics/metrics.js';
import { EncryptionKeyFiles } from '../../src/modules/storage/places/encryption-keys.js';
import { StoredSessions } from '../../src/modules/storage/places/stored-sessions.js';
import type { Row, SessionStore } from '../../src/modules/storage/session-store.js';
import { KeyFileWriter } from './key-file-writer.js';

export const TABLES = ['kask.values', 'kask.other'] as const;

/** A row of the default table. */
export const rowOf = (key: string): Row => ({ table: TABLES[0], key });

interface TestPlace {
  isInOtherTable?: boolean;
  /** Lines of the key file without secrets, such as `value a, row a`. Without them, sessions are not encrypted. */
  keys?: string;
}

export interface Places extends TestPlace {
  previous?: TestPlace & { until?: string };
}

/** Opens the sessions of one namespace as several processes do, each with its own settings. */
export class SessionProcesses {
  /** The metrics of the process that was opened last. */
  registry = new Registry();
  private readonly directory = mkdtempSync(path.join(tmpdir(), 'kask-places-'));
  private readonly writer = new KeyFileWriter();
  private readonly opened: EncryptionKeyFiles[] = [];
  private fileCount = 0;

  constructor(
    private readonly store: SessionStore,
    private readonly tables: readonly [string, string] = TABLES,
  ) {}

  open({ previous, ...place }: Places = {}, settings: Partial<Settings> = {}): StoredSessions {
    this.registry = new Registry();
    const logger = new PinoLogger({ pinoHttp: { level: 'silent' } });
    const keyFiles = new EncryptionKeyFiles(new Metrics(this.registry), logger);
    this.opened.push(keyFiles);
    const until = previous?.until ?? '2000-01-01';
    return new StoredSessions(
      { ...this.locate(place), previous: previous && { ...this.locate(previous), until } },
      { store: this.store, keyFiles, settings: Object.assign(new Settings(), settings) },
    );
  }

  /** Opens a further namespace, without encryption, in the process that was opened last. */
  openUnencryptedNamespace(): StoredSessions {
    const dependencies = { store: this.store, keyFiles: this.opened.at(-1)!, settings: new Settings() };
    return new StoredSessions({ ...this.locate({}), previous: undefined }, dependencies);
  }

  close(): void {
    for (const keyFiles of this.opened) keyFiles.onApplicationShutdown();
    rmSync(this.directory, { recursive: true });
  }

  private locate({ isInOtherTable, keys }: TestPlace): { table: string; key_file: string } {
    const table = this.tables[isInOtherTable ? 1 : 0];
    if (!keys) return { table, key_file: 'none' };
    const key_file = path.join(this.directory, `keys-${this.fileCount++}`);
    this.writer.write(key_file, keys.split(', '));
    return { table, key_file };
  }
}
