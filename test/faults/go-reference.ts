import { buildGoReference } from '../../bench/load.js';
import type { CassandraNode } from '../harness/cassandra/node.js';
import { SERVICE_ROLE } from '../harness/cassandra/node-client.js';
import { KaskProcess } from '../harness/service/kask.js';

/** A process of `bench/go-reference` in the datacenter of some nodes. */
export class GoReference {
  private static program?: string;
  private process?: KaskProcess;

  constructor(
    private readonly nodes: readonly CassandraNode[],
    private readonly keyspace: string,
    private readonly under: string[],
  ) {}

  async startAnew(): Promise<void> {
    await this.crash();
    const command = [
      (GoReference.program ??= await buildGoReference()),
      `-hosts=${this.nodes.map(({ address }) => address).join()}`,
      `-dc=${this.nodes[0]!.datacenter}`,
      `-keyspace=${this.keyspace}`,
      `-username=${SERVICE_ROLE.username}`,
      `-password=${SERVICE_ROLE.password}`,
    ];
    this.process = await KaskProcess.start({}, { program: () => command, under: this.under });
  }

  async crash(): Promise<void> {
    await this.process?.kill();
  }

  url(session: string): string {
    return this.process!.url(session);
  }
}
