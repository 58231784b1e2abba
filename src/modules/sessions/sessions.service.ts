import { Injectable } from '@nestjs/common';
import { Settings } from '../../config/settings.js';
import { ProblemException } from '../../http/problems/problem.exception.js';
import { NamespacesService } from '../namespaces/namespaces.service.js';
import { NamespaceMetrics } from '../namespaces/namespaces.metrics.js';
import { RecentWritesService } from '../namespaces/recent-writes.service.js';
import { LoadSheddingService } from '../storage/load-shedding.service.js';
import { type SessionAddress, SessionRepository } from '../storage/session.repository.js';
import type { DeleteOutcome, Session } from '../storage/session.store.js';
import { storageTimeoutMs } from '../storage/storage-timeout.js';
import type { Operation, Outcome } from '../storage/storage.metrics.js';
import { TimestampsService } from '../storage/timestamps.service.js';

const NOT_FOUND = new ProblemException('not_found');

/** The disk space of a row in Cassandra beside its key and value, roughly. */
const ROW_BYTES = 80;

export interface Deletion {
  /** Whether the delete closes the key, so that writes to it have no effect for some hours (ADR 0023). */
  readonly isFinal: boolean;
}

export interface Renewal {
  /** 0 means that the session never expires. */
  readonly ttlSeconds: number;
}

export interface Write extends Renewal {
  readonly value: Buffer;
}

/**
 * Reads and writes sessions, with the limits, encryption and table of their namespace. Rejects with a ProblemException for an absent
 * session (404) or an exceeded limit (429), and with a StorageError if the storage fails.
 */
@Injectable()
export class SessionsService {
  constructor(
    private readonly repository: SessionRepository,
    private readonly namespaces: NamespacesService,
    private readonly metrics: NamespaceMetrics,
    private readonly recentWrites: RecentWritesService,
    private readonly shedding: LoadSheddingService,
    private readonly timestamps: TimestampsService,
    private readonly settings: Settings,
  ) {}

  async read(address: SessionAddress): Promise<Session> {
    const { namespace } = address;
    const session = await this.run(address, { operation: 'get' }, (timed) => this.repository.get(timed));
    if (!session) throw NOT_FOUND;
    this.metrics.valueBytes.observe({ namespace: namespace.name, direction: 'read' }, session.value.length);
    return session;
  }

  async write(address: SessionAddress, { value, ttlSeconds }: Write): Promise<void> {
    const { namespace, key } = address;
    const bytes = storedBytes(key, value);
    // Taken before any wait. Otherwise, this write could undo a logout that arrives meanwhile, at any process.
    const timestamp = this.timestamps.next();
    const write = (timed: SessionAddress) => this.repository.set(timed, value, { ttlSeconds, timestamp });
    await this.namespaces.withBudget(namespace, bytes, () =>
      this.run(address, { operation: 'set', valueBytes: value.length }, write),
    );
    this.metrics.valueBytes.observe({ namespace: namespace.name, direction: 'written' }, value.length);
    this.recentWrites.record(key, value.length, namespace.name);
  }

  /**
   * Gives a session a new TTL (ADR 0013). The storage writes the session again, so a renewal uses the write budget. While that is
   * used up, only sessions that would soon expire are renewed.
   */
  async renew(address: SessionAddress, { ttlSeconds }: Renewal): Promise<Session> {
    const { namespace, key } = address;
    const refusal = this.namespaces.refusalOfRenewals(namespace);
    const timestamp = this.timestamps.next();
    const session = await this.run(address, { operation: 'renew' }, async (timed) => {
      if (refusal) {
        const stored = await this.repository.get(timed);
        if (!stored) return undefined;
        if (!isDue(stored, ttlSeconds)) throw refusal;
      }
      return this.repository.renew(timed, { ttlSeconds, timestamp });
    });
    if (!session) throw NOT_FOUND;
    const bytes = storedBytes(key, session.value);
    // A due renewal is counted, but adds no debt, which would postpone other renewals long after a flood.
    if (refusal) this.metrics.budgetUsed.inc({ namespace: namespace.name }, bytes);
    else this.namespaces.chargeRenewals(namespace, bytes);
    return session;
  }

  /** Resolves for an absent session too. A delete never waits, and is pending until every datacenter has acknowledged it. */
  delete(address: SessionAddress, deletion: Deletion): Promise<DeleteOutcome> {
    return this.namespaces.run(address.namespace, 'delete', () => this.repository.delete(address, deletion));
  }

  /** Runs a request within the limits of its namespace and of the storage. One deadline covers the wait and all its rows. */
  private run<T extends Outcome>(
    address: SessionAddress,
    { operation, valueBytes }: { operation: Operation; valueBytes?: number },
    execute: (timed: SessionAddress) => Promise<T>,
  ): Promise<T> {
    const deadline = performance.now() + storageTimeoutMs(this.settings);
    const request = { operation, valueBytes, deadline, connection: address.connection };
    return this.namespaces.run(address.namespace, operation, () =>
      this.shedding.run(request, () => execute({ ...address, deadline })),
    );
  }
}

/** Returns how much of the write budget a session uses. */
function storedBytes(key: string, value: Buffer): number {
  return ROW_BYTES + Buffer.byteLength(key) + value.length;
}

/** Whether at most half of the requested TTL is left. A TTL of 0 means no expiry. */
function isDue(stored: Session, ttlSeconds: number): boolean {
  return stored.ttlSeconds > 0 && stored.ttlSeconds <= (ttlSeconds || Infinity) / 2;
}
