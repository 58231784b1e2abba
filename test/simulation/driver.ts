import { EventEmitter } from 'node:events';
import type { QueryOptions } from 'cassandra-driver';
import { Connection } from './model/connection.js';
import type { Cell } from './model/node.js';
import type { ServiceOptions } from './service.js';

/**
 * The heartbeat interval that Kask sets for the driver, and its timeout: the default `connect_timeout_ms`.
 */
const HEARTBEAT = { idleMs: 5_000, timeoutMs: 5_000 };
/** The rows of `system_schema.columns` for the session table. */
const SCHEMA = [
  new Map(Object.entries({ column_name: 'key', type: 'text', kind: 'partition_key' })),
  new Map(Object.entries({ column_name: 'value', type: 'blob', kind: 'regular' })),
];
/** The result set of a write. */
const WRITTEN = { rows: [], first: () => null };

interface Host {
  readonly address: string;
  readonly datacenter: string;
  readonly connection: Connection;
}

/** Caches the columns of each SELECT by its CQL text, so that the text is parsed only once. */
const selectedColumns = new Map<string, { name: string }[]>();

/**
 * Takes the place of ClusterClient and cassandra-driver. It has only the members that the storage classes
 * use.
 */
export class Driver extends EventEmitter {
  readonly datacenter: string;
  readonly hosts = { values: () => this.all };
  private readonly all: Host[];

  constructor(options: ServiceOptions) {
    super();
    this.datacenter = options.endpoint.datacenter;
    const onChange = ({ isOpen, node }: Connection) => this.emit(isOpen ? 'memberUp' : 'memberDown', node);
    this.all = Connection.toAll(options.endpoint, { ...options, heartbeat: HEARTBEAT, onChange }).map(
      (connection) => ({ address: connection.node.name, datacenter: connection.node.datacenter, connection }),
    );
  }

  nodes(): Host[] {
    return this.all;
  }

  members(datacenter?: string): Host[] {
    return this.all.filter(
      (host) => host.datacenter === (datacenter ?? host.datacenter) && this.isMember(host),
    );
  }

  isMember(host: Host): boolean {
    return host.connection.isOpen;
  }

  isUp(host: Host): boolean {
    return this.isMember(host);
  }

  uses(): boolean {
    return true;
  }

  getState(): object {
    return { getOpenConnections: () => 1, getInFlightQueries: () => 0 };
  }

  close(): Promise<void> {
    this.emit('close');
    return Promise.resolve();
  }

  /**
   * Runs a statement on the node in `options.host`. Without a host, only the query for the table's columns
   * succeeds, and the sample of its rows, which finds none.
   */
  execute(cql: string, [key, value]: [string, Buffer?], options: QueryOptions): Promise<object> {
    const { host, consistency, timestamp, readTimeout } = options;
    if (cql.includes(' LIMIT ')) return Promise.resolve({ rows: [] });
    if (!host)
      return cql.includes('.columns')
        ? Promise.resolve({ rows: SCHEMA })
        : Promise.reject(new Error('not in the model'));
    const cell = cql.startsWith('SELECT') ? undefined : { value, timestamp: Number(timestamp) };
    return this.all
      .find(({ address }) => address === host.address)!
      .connection.execute({ key, consistency: consistency!, cell }, readTimeout!)
      .then((found) => (cell ? WRITTEN : createResultSet(cql, key, found)));
  }
}

function createResultSet(cql: string, key: string, cell: Cell | undefined): object {
  const rows = cell?.value
    ? [{ key, value: cell.value, ttl: 1, written: { toNumber: () => cell.timestamp } }]
    : [];
  let columns = selectedColumns.get(cql);
  if (!columns) selectedColumns.set(cql, (columns = cql.match(/\w+(?=,| FROM)/g)!.map((name) => ({ name }))));
  return { columns, rows, first: () => rows[0] ?? null };
}
