import type { RequestContext } from '../request-context.service.js';
import { describeCheckError, StorageError } from '../storage-error.js';
import { withTimeout } from '../storage-timeout.js';
import { MAX_SLACK_MS, type StoredRecord, type TableStore } from '../table.store.js';
import type { EncryptionKeyFile, EncryptionKeys } from './encryption-keys.js';
import { describeKeyFault, findKeyFaults, type KeysOfPlaces } from './key-faults.js';
import { expiryOf, KeyRecord, type KeyUse, type SessionKeys } from './key-record.js';

/** How often the record is read. */
const POLL_MS = 5_000;
/**
 * If no session was used for this long, the next request makes the process read the record at once. The table
 * may have been emptied meanwhile, and that request may be the only chance to record its keys. After a failed
 * run, requests also start no background run for this long.
 */
const PAUSE_MS = 1_000;
/** How much longer than its session an entry lasts, so that only few requests change the record. */
const SLACK = { shareOfTtl: 0.1, minMs: 2_000 };
/**
 * How many samples in a row have to fail before a table without a record is served unchecked. The scan of a
 * table with millions of tombstones fails every time.
 */
const SAMPLE_ATTEMPTS = 3;
const WRONG_KEYS = 'the encryption keys cannot read the stored sessions';

interface TableKeysHooks {
  /** Whether the storage has room for work that no client waits for. */
  hasRoom(): boolean;
  onSampleFailed(error: StorageError): void;
}

/**
 * Compares the keys of this process with the key record of one table, and adds the keys in use to that record
 * (ADR 0035). The record is one row, so concurrent changes can overwrite each other. A process therefore adds
 * its entries again if it finds them missing.
 *
 * At most one run reads or writes the record at a time. The class has no timer: the storage probe, requests
 * and reloads start the runs, so the first of them after a fault catches up.
 */
export class TableKeys {
  /** The key file of each place in this table. Undefined stands for a place without encryption. */
  readonly files = new Set<EncryptionKeyFile | undefined>();
  /** Whether requests may use the table, or else why not. */
  private verdict: 'unchecked' | 'accepted' | StorageError = 'unchecked';
  /** The copy of the stored record. */
  private record = new KeyRecord();
  /** The entries that the stored record may still lack. */
  private additions = new KeyRecord();
  /** The entries that this process has stored, until it finds that the table has been emptied. */
  private added = new KeyRecord();
  /** The number of samples in a row that have failed. */
  private failedSamples = 0;
  /** When the last read of the record began, by `performance.now()`. */
  private readAt = -Infinity;
  /** When a session was last read or written, by the same clock. */
  private usedAt = -Infinity;
  /** Whether the last run has failed. */
  private hasFailed = false;
  /** The run in progress. */
  private synchronizing: Promise<void> | undefined;

  constructor(
    private readonly table: string,
    private readonly store: TableStore,
    private readonly hooks: TableKeysHooks,
  ) {}

  get isAccepted(): boolean {
    return this.verdict === 'accepted';
  }

  get isRefused(): boolean {
    return this.verdict instanceof StorageError;
  }

  /**
   * Resolves if requests may use the table, and otherwise rejects with a StorageError. Waits for the storage
   * only until the record has been read once.
   */
  async assertAccepted(context?: RequestContext): Promise<void> {
    if (this.verdict === 'unchecked')
      await this.synchronize(context).catch((error: unknown) => {
        // A record that cannot be written, as on a full disk, must not fail reads and logouts.
        if (this.verdict === 'unchecked') throw error;
      });
    if (this.verdict instanceof StorageError) throw this.verdict;
  }

  /** Reads the record again in the background, if that is due. */
  poll(): void {
    if (performance.now() - this.readAt >= POLL_MS) this.synchronizeInBackground();
  }

  /** Records the keys of a stored session in the background. */
  recordSession(keys: SessionKeys, ttlSeconds: number): void {
    const until = expiryOf(ttlSeconds);
    const now = performance.now();
    const isAfterPause = now - this.usedAt >= PAUSE_MS;
    this.usedAt = now;
    if (!isAfterPause && this.record.until(keys) >= until) return;
    this.additions.add({ ...keys, until });
    if (!this.hasFailed || now - this.readAt >= PAUSE_MS) this.synchronizeInBackground();
  }

  /**
   * Records the keys of a session that is about to be written. Waits only for keys that the record does not
   * have at all, and rejects with a StorageError if they cannot be added.
   */
  async recordWrite(keys: SessionKeys, ttlSeconds: number, context: RequestContext): Promise<void> {
    this.recordSession(keys, ttlSeconds);
    // A second round follows only if the entry missed a run in progress. The deadline ends the loop.
    while (this.record.until(keys) <= Date.now()) {
      this.additions.add({ ...keys, until: expiryOf(ttlSeconds) });
      await this.synchronize(context);
      await this.assertAccepted(context);
    }
  }

  /** Reads the record before a reload. Resolves with a fault if it cannot be read. */
  async refresh(): Promise<string | undefined> {
    // A run in progress may have read the record before the file changed.
    await this.synchronizing?.catch(ignore);
    const { record } = this;
    const error = await this.synchronize().catch((error: unknown) => error);
    // A new copy shows that the read has succeeded, even if a write has failed afterwards.
    if (this.record !== record) return undefined;
    return `cannot find out yet which keys ${this.table} needs: ${describeCheckError(error)}`;
  }

  /**
   * Returns a fault for each key that sessions need, and that the process would lose with a file's new keys.
   * Keys that it lacks already do not count, so that two wrong files can be corrected one after the other.
   */
  checkReload(file: EncryptionKeyFile, keys: EncryptionKeys): string[] {
    // A sampled session does not name its row secret. If this process serves the table, its present secret
    // counts as the one that such a session needs.
    const { row, values } = file.keys;
    const isOwn = ({ value }: KeyUse): boolean =>
      this.isAccepted && values.some(({ id }) => id === value?.id);
    const uses = this.uses.map((use) => (!use.row && isOwn(use) ? { ...use, row } : use));
    const lacking = findKeyFaults(uses, this.listKeys()).map(({ id }) => id);
    const others = [...this.files].filter((each) => each !== file).map((each) => each?.keys);
    // With one row secret, both places of a move are the same row, and a write would delete its own value.
    if (keys.row.id !== row.id && others.some((each) => each?.row.id === keys.row.id))
      return [`another key file of ${this.table} has the same row secret: restore the \`row\` line`];
    // Without a sample, the table may have sessions of which the record says nothing.
    if (keys.row.id !== row.id && this.failedSamples >= SAMPLE_ATTEMPTS && !keys.lost.includes(row.id))
      return [`${this.table} may need \`row ${row.name}\`: restore that line, or add \`lost: ${row.id}\``];
    return findKeyFaults(uses, [keys, ...others])
      .filter(({ id }) => !lacking.includes(id))
      .map((fault) => describeKeyFault(this.table, fault));
  }

  /** Lets the next request check a refused table again, because the keys have changed. */
  forgetRefusal(): void {
    if (!this.isAccepted) this.verdict = 'unchecked';
  }

  /** In an overload, the run is left to a later call, because it would take the place of a request. */
  private synchronizeInBackground(): void {
    if (this.hooks.hasRoom()) this.synchronize().catch(ignore);
  }

  /**
   * Reads the record, judges the keys, and stores the additions. Concurrent calls share one run, for which a
   * request waits at most until its deadline.
   */
  private synchronize(context?: RequestContext): Promise<void> {
    this.synchronizing ??= this.run().finally(() => (this.synchronizing = undefined));
    if (!context) return this.synchronizing;
    const timeoutMs = Math.max(context.deadline - performance.now(), 0);
    return withTimeout(this.synchronizing, timeoutMs, 'the storage did not answer in time');
  }

  private async run(): Promise<void> {
    this.readAt = performance.now();
    try {
      const stored = await this.store.readKeyRecord(this.table);
      this.record = KeyRecord.parse(stored);
      // A missing record means that the table was emptied, so the earlier entries must not return.
      if (!stored || !this.isAccepted) this.added = new KeyRecord();
      if (!this.isAccepted) this.additions = await this.sampleIfUnknown();
      this.judge();
      // A refused process adds nothing. Its entries would make the processes with the right keys refuse too.
      if (this.isAccepted) await this.storeAdditions(stored);
      this.hasFailed = false;
    } catch (error) {
      this.hasFailed = true;
      throw error;
    }
  }

  /** Returns the keys that some rows of the table need, or no entries if the table has a record. */
  private async sampleIfUnknown(): Promise<KeyRecord> {
    if (this.record.uses.length > 0) return new KeyRecord();
    try {
      const sampled = await KeyRecord.sample(this.store, this.table);
      this.failedSamples = 0;
      return sampled;
    } catch (error) {
      // What an earlier sample has found still counts.
      if (this.additions.uses.length > 0) return this.additions;
      if (!(error instanceof StorageError) || ++this.failedSamples < SAMPLE_ATTEMPTS) throw error;
      this.hooks.onSampleFailed(error);
      return new KeyRecord();
    }
  }

  /**
   * Accepts or refuses the table. Once it is accepted, a missing value key fails only the reads of that key's
   * sessions. Otherwise, one process that rotates too early would stop all others.
   */
  private judge(): void {
    const faults = findKeyFaults(this.uses, this.listKeys()).filter(
      (each) => each.hidesSessions || !this.isAccepted,
    );
    const detail = faults.map((fault) => describeKeyFault(this.table, fault)).join('; ');
    this.verdict = faults.length === 0 ? 'accepted' : new StorageError('unavailable', WRONG_KEYS, { detail });
  }

  /**
   * Writes the record until it has all entries of this process. The loop repeats only if a request has added
   * a new key or a longer TTL during the write, and it ends at the first failure.
   */
  private async storeAdditions(replaced: StoredRecord | undefined): Promise<void> {
    for (;;) {
      const missing = [...this.added.uses, ...this.additions.uses].filter(
        (use) => use.until > this.record.until(use),
      );
      if (missing.length === 0) break;
      const record = new KeyRecord(...this.record.uses, ...missing.map(withSlack));
      await this.store.writeKeyRecord(this.table, record.serialize(replaced), replaced);
      this.record = record;
    }
    this.added = new KeyRecord(...this.added.uses, ...this.additions.uses);
    this.additions = new KeyRecord();
  }

  private get uses(): KeyUse[] {
    return [...this.record.uses, ...this.added.uses, ...this.additions.uses];
  }

  private listKeys(): KeysOfPlaces {
    return [...this.files].map((file) => file?.keys);
  }
}

function withSlack(use: KeyUse): KeyUse {
  const slackMs = Math.min(Math.max((use.until - Date.now()) * SLACK.shareOfTtl, SLACK.minMs), MAX_SLACK_MS);
  return { ...use, until: use.until + Math.round(slackMs) };
}

/** For a run in the background. Requests and the storage probe report a storage that fails. */
function ignore(): void {}
