import { Injectable, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { PinoLogger } from 'nestjs-pino';
import { onceAMinute } from '../../../../logging/log-throttle.js';
import { TableMissingError } from '../../metadata.store.js';
import { describeCheckError } from '../../storage-error.js';
import { DeleteJournal, type JournalRecord, SETTLE_MS } from './delete-journal.js';
import { PendingDeleteList } from './pending-delete-list.js';
import { PendingDeletesService } from './pending-deletes.service.js';

/** The pause before the first round, which is short so that the metrics of a new process are soon right. */
const FIRST_ROUND_MS = 1_000;
/** The most segments of one round, so that the directory is read again while a large backlog drains. */
const SEGMENTS_PER_ROUND = 16;

/**
 * Has the deletes of the journal repeated, whichever process has recorded them. A random order lets the
 * processes share a large backlog, and keeps rows whose replicas stay down from blocking the others. With an
 * empty journal, a round is one read.
 */
@Injectable()
export class JournalReplayService implements OnModuleInit, OnApplicationShutdown {
  private timer: NodeJS.Timeout | undefined;
  private readonly logFailure: (reason: string) => void;

  constructor(
    private readonly journal: DeleteJournal,
    private readonly pending: PendingDeleteList,
    private readonly repeats: PendingDeletesService,
    { logger }: PinoLogger,
  ) {
    const msg = 'recorded deletes are pending until every datacenter answers';
    this.logFailure = onceAMinute((reason) => logger.warn({ msg, pending: journal.size, reason }));
  }

  onModuleInit(): void {
    this.schedule(FIRST_ROUND_MS);
  }

  onApplicationShutdown(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  private schedule(delayMs: number): void {
    const runRound = async (): Promise<void> => {
      await this.replay().catch((error: unknown) => this.afterFailure(error));
      if (this.timer) this.schedule(SETTLE_MS);
    };
    this.timer = setTimeout(() => void runRound(), delayMs).unref();
  }

  private async replay(): Promise<void> {
    const { journal, repeats } = this;
    const versions = new Map(journal.segments.map(({ name, version }) => [name, version]));
    await journal.readDirectory({ isEverywhere: true });
    // A segment that has just changed may lack a record yet, and its process repeats the deletes itself.
    const idle = journal.segments.filter(({ name, version }) => versions.get(name) === version);
    const isDone = ({ key, row }: JournalRecord): boolean => journal.knows(key) && !this.pending.has(row);
    for (const segment of shuffle(idle).slice(0, SEGMENTS_PER_ROUND))
      await journal.replay(segment, (page) => repeats.repeatAll(shuffle(page), 'everywhere', isDone));
  }

  /** Reads the datacenter in use for the metrics, and keeps the segments that this process repeats anyway. */
  private async afterFailure(error: unknown): Promise<void> {
    const { journal } = this;
    if (error instanceof TableMissingError) return void (journal.segments = []);
    const own = journal.segments.filter(({ name }) => journal.knows(name));
    const leases = own.map((segment) => journal.lease(segment));
    await Promise.allSettled([journal.readDirectory({ isEverywhere: false }), ...leases]);
    if (journal.segments.length > 0) this.logFailure(describeCheckError(error));
  }
}

function shuffle<T>(list: readonly T[]): T[] {
  const ranked = list.map((element) => ({ element, rank: Math.random() }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ element }) => element);
}
