import { types } from 'cassandra-driver';
import { EPOCH_MS } from './model/clock.js';
import type { Query } from './model/cluster.js';
import { Connection } from './model/connection.js';
import { type Cell, NO_ITEM } from './model/node.js';
import type { Service, ServiceOptions } from './service.js';

const { localQuorum, eachQuorum } = types.consistencies;
/** How long the client waits for a node to answer a statement. */
const TIMEOUT_MS = 12_000;
/**
 * The heartbeats of gocql, which sends them on busy connections too, and gives up after six have timed out.
 */
const HEARTBEAT = { idleMs: 0, timeoutMs: 6 * TIMEOUT_MS };

/** Acts like the Go service: round robin, remote nodes only if no local one is connected, and no retry. */
export class PlainClient implements Service {
  readonly isReady = true;
  readonly closesKeys = false;
  private readonly connections: Connection[];
  private turn = 0;

  constructor(private readonly options: ServiceOptions) {
    this.connections = Connection.toAll(options.endpoint, { ...options, heartbeat: HEARTBEAT });
  }

  async get(key: string): Promise<Buffer | undefined> {
    return (await this.execute({ key, consistency: localQuorum }))?.value;
  }

  /**
   * The Go service has no renewals. These are the statements of Kask, so that both put the same load on the
   * nodes.
   */
  async renew(key: string): Promise<Buffer | undefined> {
    const { value, timestamp = 0 } = (await this.execute({ key, consistency: localQuorum })) ?? {};
    if (value)
      await this.execute({ key, consistency: localQuorum, cell: { value, timestamp: timestamp + 1 } });
    return value;
  }

  async set(key: string, value: Buffer): Promise<void> {
    await this.execute({ key, consistency: localQuorum, cell: this.cell(value) });
  }

  async delete(key: string): Promise<boolean> {
    await this.execute({ key, consistency: eachQuorum, cell: this.cell(undefined) });
    return true;
  }

  async shutDown(): Promise<void> {}

  abnormality(): undefined {}

  private cell(value: Buffer | undefined): Cell {
    return { value, timestamp: (EPOCH_MS + this.options.clock.now) * 1_000 };
  }

  private async execute({ cell, ...query }: Query & { cell?: Cell }): Promise<Cell | undefined> {
    const open = this.connections.filter(({ isOpen }) => isOpen);
    const local = open.filter(({ node }) => node.datacenter === this.options.endpoint.datacenter);
    const usable = local.length > 0 ? local : open;
    const connection = usable[this.turn++ % usable.length];
    if (!connection) throw new Error('no connections');
    const cells = cell && new Map([[NO_ITEM, cell]]);
    return (await connection.execute({ ...query, cells }, TIMEOUT_MS))?.get(NO_ITEM);
  }
}
