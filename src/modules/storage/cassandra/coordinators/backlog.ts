/** A datacenter has caught up only after it has answered at least this many probes in a row. */
const MIN_ANSWERED = 60;
/** Cassandra keeps hints for three hours, so a longer outage leaves no more hints to wait for. */
const MAX_SECONDS = 3 * 3_600;
/** Single probes also fail while a new process connects, or when one node dies. */
const MIN_FAILED = 3;

/**
 * Estimates from one probe a second whether a datacenter may lack writes. Nodes that return from an outage report live sessions
 * as absent until their hints arrive. A datacenter has caught up when it has answered for as long as it was down, and for at
 * least a minute. A new backlog needs that minute too, because nothing is known about the time before.
 */
export class Backlog {
  private seconds = 0;
  private answered = 0;
  /** Failed probes in a row. */
  private failed = 0;

  get hasCaughtUp(): boolean {
    return this.seconds === 0 && this.answered >= MIN_ANSWERED;
  }

  get isGrowing(): boolean {
    return this.failed >= MIN_FAILED;
  }

  recordProbe(hasSucceeded: boolean): void {
    this.seconds = Math.min(Math.max(this.seconds + (hasSucceeded ? -1 : 1), 0), MAX_SECONDS);
    this.answered = hasSucceeded ? this.answered + 1 : 0;
    this.failed = hasSucceeded ? 0 : this.failed + 1;
  }
}
