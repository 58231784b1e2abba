import type { types } from 'cassandra-driver';

/** A statement that the client prepares on each node. */
export interface Statement<Row = unknown> {
  /** Used in metrics. */
  readonly name: string;
  readonly cql: string;
  /** The replicas of a row depend on its keyspace. */
  readonly keyspace: string;
  readonly consistency: types.consistencies;
  /** Reads the row that a SELECT by primary key finds. A statement without it returns no rows. */
  readonly readRow?: (columns: Columns) => Row | undefined;
}

/** Reads the columns of a row in their order. NULL is `undefined`. */
export interface Columns {
  blob(): Buffer | undefined;
  int(): number | undefined;
  bigint(): number | undefined;
}

/** One execution of a statement. */
export interface CqlRequest<Row = unknown> {
  readonly statement: Statement<Row>;
  /** The partition key, which decides which nodes are replicas. Blobs and ints follow. */
  readonly values: readonly [string, ...(Buffer | number)[]];
  /**
   * The write time, in microseconds since the epoch. Each attempt sends the same one, so a write that two nodes execute
   * has the effect of one. Reads do not need it.
   */
  readonly timestamp?: number;
  readonly observer?: RequestObserver;
}

/** Called with the address (`host:port`) of a node. */
export interface RequestObserver {
  /** The request is also sent to this node, because another one is slow. */
  hedged(address: string): void;
  /** The request is sent to this node, because another one failed. */
  retried(address: string): void;
  answered(address: string): void;
}
