import { Readable } from 'node:stream';
import { Injectable } from '@nestjs/common';
import { PinoLogger } from 'nestjs-pino';
import {
  createNamespaceFinder,
  type NamespaceConfig,
  type NamespaceFinder,
  resolveNamespaces,
} from '../../config/namespaces/namespaces.js';
import { Settings } from '../../config/settings.js';
import { LimitsService } from '../limits/limits.service.js';
import { RequestContextService } from '../storage/request-context.service.js';
import { SessionRepository } from '../storage/session.repository.js';
import type { Session } from '../storage/session.store.js';
import { StorageError } from '../storage/storage-error.js';
import { type Entry, type IndexQuery, OwnerIndex } from './owner-index.js';

/** The most entries of one owner that a list checks. Ending has no limit. */
export const MAX_LISTED_ENTRIES = 10_000;
/** How many sessions one call works on at a time. Each step has the time limit of a request. */
const IN_PARALLEL = { concurrency: 16 };

export class TooManySessionsError extends Error {}

export interface OwnerQuery extends Pick<IndexQuery, 'owner' | 'prefix'> {
  /** Without it, all namespaces are searched. */
  readonly baseUri?: string;
  /** Leaves out the sessions for which it returns false. */
  readonly includes?: (session: Pick<Entry, 'key' | 'namespace'>) => boolean;
}

export interface ListedSession {
  readonly key: string;
  /** Seconds until the session expires; 0 means that it never expires. */
  readonly ttl: number;
}

/** Lists and ends the sessions of an owner, with the ordinary reads and deletes. */
@Injectable()
export class OwnersService {
  private readonly namespaces: readonly NamespaceConfig[];
  private readonly findNamespace: NamespaceFinder;

  constructor(
    private readonly index: OwnerIndex,
    private readonly repository: SessionRepository,
    private readonly limits: LimitsService,
    private readonly contexts: RequestContextService,
    private readonly logger: PinoLogger,
    settings: Settings,
  ) {
    this.namespaces = resolveNamespaces(settings);
    this.findNamespace = createNamespaceFinder(this.namespaces);
  }

  /** Returns the live sessions in the datacenter in use. Rejects with a TooManySessionsError. */
  async list(query: OwnerQuery): Promise<ListedSession[]> {
    const entries: Entry[] = [];
    for await (const entry of this.findEntries(query))
      if (entries.push(entry) > MAX_LISTED_ENTRIES) throw new TooManySessionsError();
    const found = new Map<string, ListedSession>();
    await Readable.from(entries).forEach(async (entry: Entry) => {
      const session = await this.read(entry);
      if (session && (await this.index.findPresentOwner(entry, query.owner)) === 'same')
        found.set(entry.key, { key: entry.key, ttl: session.ttlSeconds });
    }, IN_PARALLEL);
    return [...found.values()];
  }

  /**
   * Deletes every session that any datacenter knows, and resolves with the number of those that were live in
   * the datacenter in use. After a failure, goes on with the other sessions, and then rejects with it.
   */
  async end(query: OwnerQuery): Promise<number> {
    const ended = new Set<string>();
    let failure: Error | undefined;
    const onFailure = (error: Error): void => void (failure ??= error);
    const onUnreachable = ({ kind, reason, detail }: StorageError): void =>
      onFailure(new StorageError(kind, `not every datacenter can be asked: ${reason}`, { detail }));
    const endOne = async (entry: Entry): Promise<void> => {
      // A read that fails must not save a session. Neither must an absence: another datacenter may have it.
      const [owner, isLive] = await Promise.all([
        this.index.findPresentOwner(entry, query.owner).catch(() => 'same'),
        this.read(entry).then(Boolean, () => true),
      ]);
      if (owner === 'other') return;
      await this.delete(entry);
      if (isLive && owner === 'same') ended.add(entry.key);
    };
    const entries = Readable.from(this.findEntries({ ...query, onUnreachable }, onFailure));
    await entries.forEach((entry: Entry) => endOne(entry).catch(onFailure), IN_PARALLEL);
    if (failure) throw failure;
    this.logger.info({ msg: 'ended the sessions of an owner', sessions: ended.size });
    return ended.size;
  }

  /** With `onFailure`, a namespace that fails does not hide the others. */
  private async *findEntries(
    query: OwnerQuery & IndexQuery,
    onFailure?: (error: Error) => void,
  ): AsyncGenerator<Entry> {
    for (const namespace of this.namespaces) {
      const { base_uri } = namespace;
      if (base_uri !== (query.baseUri ?? base_uri)) continue;
      try {
        for await (const entry of this.index.read(namespace, query))
          if (this.findNamespace(base_uri, entry.key) === namespace && (query.includes?.(entry) ?? true))
            yield entry;
      } catch (error) {
        if (!onFailure) throw error;
        onFailure(error as Error);
      }
    }
  }

  /** Not counted for the namespace: the entries of ended sessions would look like lost sessions. */
  private read({ key, namespace }: Entry): Promise<Session | undefined> {
    const request = { key, namespace, context: this.contexts.create() };
    return this.limits.useMetadata(request, () => this.repository.get(request));
  }

  private async delete(entry: Entry): Promise<void> {
    const request = { key: entry.key, namespace: entry.namespace, context: this.contexts.create() };
    if ((await this.limits.delete(request, () => this.repository.delete(request, entry))) === 'pending')
      throw new StorageError('unavailable', 'not every datacenter has acknowledged the deletes yet');
    // An entry that stays does no harm.
    if (entry.isFinal) await this.index.remove(entry).catch(() => undefined);
  }
}
