import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { CQL_PORT, STORAGE_PORT } from './addresses.js';
import type { CassandraNode } from './node.js';

/**
 * Drops packets between nodes. On loopback all nodes send from 127.0.0.1, so iptables recognizes the sender
 * by the group id of its process. Nodes open a connection in each direction: dropping both directions to port
 * 7000 also affects open connections.
 */
export class Partitions {
  constructor(private readonly chain: string) {}

  /** A shell command that removes all rules, for the reaper. */
  get removal(): string {
    const { chain } = this;
    return [`-D OUTPUT -j ${chain}`, `-F ${chain}`, `-X ${chain}`]
      .map((each) => `iptables -w ${each}`)
      .join(';');
  }

  async open(): Promise<void> {
    await iptables('-N', this.chain);
    await iptables('-I', 'OUTPUT', '-j', this.chain);
  }

  /** `withClients` also drops the CQL packets of processes that have the group id of a node. */
  async cut(
    some: readonly CassandraNode[],
    others: readonly CassandraNode[],
    withClients: boolean,
  ): Promise<void> {
    const ports = `${STORAGE_PORT}:${withClients ? CQL_PORT : STORAGE_PORT}`;
    for (const node of some) await this.drop(node, others, ports);
    for (const node of others) await this.drop(node, some, ports);
  }

  async heal(): Promise<void> {
    await iptables('-F', this.chain);
  }

  private async drop(from: CassandraNode, to: readonly CassandraNode[], ports: string): Promise<void> {
    const sender = ['-m', 'owner', '--gid-owner', String(from.group)];
    const receivers = ['-p', 'tcp', '--dport', ports, '-d', to.map((node) => node.address).join()];
    await iptables('-A', this.chain, ...sender, ...receivers, '-j', 'DROP');
  }
}

/** A group id that no other node on this machine has: the address as a number. */
export function groupOf(address: string): number {
  return address.split('.').reduce((number, octet) => number * 256 + Number(octet), 0);
}

async function iptables(...rule: string[]): Promise<void> {
  await promisify(execFile)('iptables', ['-w', ...rule]);
}
