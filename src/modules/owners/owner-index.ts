import { hash } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import type { NamespaceConfig } from '../../config/namespaces/namespaces.js';
import { LimitsService } from '../limits/limits.service.js';
import { type Item, type ItemRange, MetadataStore } from '../storage/metadata.store.js';
import { RequestContextService } from '../storage/request-context.service.js';
import { SessionRepository, type SessionRequest } from '../storage/session.repository.js';
import { type Row, rowId } from '../storage/session.store.js';
import { StorageError } from '../storage/storage-error.js';
import { TableStore } from '../storage/table.store.js';

/** The most entries of one read. */
const PAGE_ENTRIES = 500;
/**
 * The least time by which an entry outlasts its session. `request` covers the time until the session is
 * written. For wrong clocks, the session's TTL is added, up to `clocks`.
 */
const MARGIN_SECONDS = { request: 10, clocks: 3_600 };

/** What a write or renewal says about the owner of its session. */
export interface Ownership {
  /** Opaque text, such as a user's name. No log, error or table may contain it. Empty for no owner. */
  readonly owner: string;
  /** The start of the key, which tells applications apart. */
  readonly prefix: string;
  /** Whether ending the session closes its key. */
  readonly isFinal: boolean;
}

/** A session has two marks: the owner that its last write has named, and that of its last renewal. */
type Mark = Pick<Ownership, 'owner'> & { name: 'written' | 'renewed' };

/** Names a session that has belonged to the owner. It may have ended, or have another owner by now. */
export interface Entry extends Pick<SessionRequest, 'key' | 'namespace'>, Pick<Ownership, 'isFinal'> {
  readonly item: Item;
}

export interface IndexQuery extends Pick<Ownership, 'owner'> {
  /** Without it, the entries of all applications are read. */
  readonly prefix?: string;
  /** If given, every datacenter is asked. After a failure, this callback runs, and the read is local. */
  readonly onUnreachable?: (error: StorageError) => void;
}

/**
 * Keeps a list of entries for each owner, and marks with the last owner of each session. Whatever fails, a
 * live session has an entry. A mark only excludes a session, so a missing one does not let a session escape.
 *
 * Source: docs/change/owners.md.
 */
@Injectable()
export class OwnerIndex {
  constructor(
    private readonly metadata: MetadataStore,
    private readonly repository: SessionRepository,
    private readonly tables: TableStore,
    private readonly limits: LimitsService,
    private readonly contexts: RequestContextService,
  ) {}

  /**
   * Stores the entry of a session. Call this before the session is written or renewed. The name of an entry
   * has its TTL, so that a request with a shorter TTL, which may fail, cannot shorten the entry.
   */
  async add(request: SessionRequest, ownership: Ownership, sessionSeconds: number): Promise<void> {
    const { key, context } = request;
    const { owner, prefix, isFinal } = ownership;
    if (owner === '') return;
    const rounded = roundTtl(sessionSeconds);
    for (const row of await this.repository.findOwnerRows(request, owner)) {
      const name = `${digest(row, prefix)}:${digest(row, key)}:${rounded}`;
      const value = row.encrypt(Buffer.from(JSON.stringify({ key, isFinal })));
      await this.put({ key: `owner:${digest(row)}`, name, value, ttlSeconds: rounded }, request);
      // The previous place may not be encrypted, so it gets entries only as long as it gets sessions.
      if (row.writtenFrom <= context.timestamp / 1_000) return;
    }
  }

  /**
   * Notes the owner that a write has stored, or that a renewal names. A write under a lock counts from the
   * start of the lock, because the store ignores it if the session has been replaced since.
   */
  async mark(request: SessionRequest, { name, owner }: Mark, sessionSeconds: number): Promise<void> {
    const [row] = await this.repository.findRows(request);
    const item = { key: markKey(row!), name, value: markOf(request.key, owner) };
    await this.put({ ...item, ttlSeconds: roundTtl(sessionSeconds) }, request, request.lock?.takenAt);
  }

  /** Yields the entries in the places of a namespace, also those of other namespaces in the same place. */
  async *read(namespace: NamespaceConfig, query: IndexQuery): AsyncGenerator<Entry> {
    const request = { namespace, context: this.contexts.create() };
    for (const row of await this.repository.findOwnerRows(request, query.owner)) {
      const start = query.prefix === undefined ? '' : digest(row, query.prefix);
      for (let after: string | undefined = start; after !== undefined;) {
        const range = { key: `owner:${digest(row)}`, after, limit: PAGE_ENTRIES };
        const page: Item[] = await this.readPage(namespace, range, query);
        const own = page.filter(({ name }) => name.startsWith(start));
        for (const item of own) {
          const stored = JSON.parse(String(row.decrypt(item.value).value)) as Pick<Entry, 'key' | 'isFinal'>;
          yield { ...stored, namespace, item };
        }
        after = own[PAGE_ENTRIES - 1]?.name;
      }
    }
  }

  /**
   * Returns whom the session of an entry belongs to now: the same owner, another one, or none. A renewal
   * cannot overrule the last write, because it may come from a slow page of a former owner.
   */
  async findPresentOwner(entry: Entry, owner: string): Promise<'same' | 'other' | 'none'> {
    const rows = await this.repository.findRows({ ...entry, context: this.contexts.create() });
    const lists = await Promise.all(rows.map((row) => this.readPage(entry.namespace, { key: markKey(row) })));
    const marks = lists.flat().sort((a, b) => b.version - a.version);
    const names = (who: string, mark?: Item): boolean => Boolean(mark?.value.equals(markOf(entry.key, who)));
    const [latest, written] = [marks[0], marks.find(({ name }) => name === 'written')];
    if (!latest || latest.version <= entry.item.version || names(owner, written)) return 'same';
    return names(owner, latest) ? 'same' : names('', latest) ? 'none' : 'other';
  }

  /** Removes an entry. Its key has to be closed, because an open key may get a new session meanwhile. */
  remove({ item }: Entry): Promise<void> {
    return this.metadata.remove([item], this.contexts.create());
  }

  private async readPage(
    namespace: NamespaceConfig,
    range: ItemRange,
    { onUnreachable }: Pick<IndexQuery, 'onUnreachable'> = {},
  ): Promise<Item[]> {
    const context = this.contexts.create();
    const list = () => this.metadata.list({ ...range, isEverywhere: Boolean(onUnreachable) }, context);
    try {
      return await this.limits.useMetadata({ namespace, context }, list);
    } catch (error) {
      if (!onUnreachable || !(error instanceof StorageError)) throw error;
      onUnreachable(error);
      return this.readPage(namespace, range);
    }
  }

  private put(item: Omit<Item, 'version'>, { context }: SessionRequest, version = context.timestamp) {
    const ttlSeconds = Math.min(item.ttlSeconds, this.tables.longestTtlSeconds());
    return this.metadata.put({ ...item, ttlSeconds, version }, context);
  }
}

/** Adds the margins, and rounds up to a power of two, so that a session has few entries. 0 stays 0. */
function roundTtl(seconds: number): number {
  const least = seconds + Math.min(seconds, MARGIN_SECONDS.clocks) + MARGIN_SECONDS.request;
  return seconds && 2 ** Math.ceil(Math.log2(least));
}

/** Hashes a row and a text to 132 bits. With encryption, the key of the row is a secret salt. */
function digest(row: Row, text?: string): string {
  return hash('sha256', JSON.stringify([rowId(row), text]), 'base64url').slice(0, 22);
}

function markKey(row: Row): string {
  return `session:${digest(row)}`;
}

function markOf(sessionKey: string, owner: string): Buffer {
  return hash('sha256', `${sessionKey}\0${owner}`, 'buffer');
}
