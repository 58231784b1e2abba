import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { maxTtl, type NamespaceConfig } from '../../config/namespaces/namespaces.js';
import { TableStore } from './table.store.js';

/** How often `gc_grace_seconds` is read again, so that ALTER TABLE needs no restart. */
const REFRESH_MS = 10_000;

/**
 * Shortens the TTL that a client asks for. Without `max_ttl`, the limit is the time for which the table
 * remembers a delete, so that a replica that has missed a logout cannot bring the session back.
 */
@Injectable()
export class TtlLimitsService implements OnApplicationShutdown {
  /** By table. A table gets an entry when the first TTL depends on it. */
  private readonly graceSeconds = new Map<string, Promise<number>>();
  private readonly timer = setInterval(() => this.refresh(), REFRESH_MS).unref();

  constructor(private readonly tables: TableStore) {}

  onApplicationShutdown(): void {
    clearInterval(this.timer);
  }

  /**
   * Returns the TTL in seconds with which a session is stored; 0 means no expiry. Rejects with a StorageError
   * if the limit has never been read: a guess could end the session early, or undo its logout.
   *
   * @param tables those to which the session may be written
   */
  async grant(wantedSeconds: number, namespace: NamespaceConfig, tables: readonly string[]): Promise<number> {
    const dependsOnTable = namespace.max_ttl === undefined && wantedSeconds > namespace.default_ttl;
    const graces = dependsOnTable
      ? await Promise.all(tables.map((table) => this.graceOf(table)))
      : [undefined];
    const limits = graces.map((graceSeconds) => maxTtl(namespace, graceSeconds));
    return Math.min(wantedSeconds, ...limits, this.tables.longestTtlSeconds());
  }

  private graceOf(table: string): Promise<number> {
    let seconds = this.graceSeconds.get(table);
    if (!seconds) {
      this.graceSeconds.set(table, (seconds = this.tables.readGraceSeconds(table)));
      seconds.catch(() => this.graceSeconds.delete(table));
    }
    return seconds;
  }

  /** Replaces a value only after a successful read, so that no request waits for one, or fails with it. */
  private refresh(): void {
    for (const table of this.graceSeconds.keys())
      this.tables.readGraceSeconds(table).then(
        (seconds) => this.graceSeconds.set(table, Promise.resolve(seconds)),
        () => undefined,
      );
  }
}
