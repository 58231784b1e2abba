import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';

/** All nodes use the same ports on different loopback addresses. */
export const CQL_PORT = 9042;
export const STORAGE_PORT = 7000;

const ATTEMPTS = 20;
const RING_START = -(2n ** 63n);
const RING_SIZE = 2n ** 64n;

/** Number of nodes in each datacenter: `{ eqiad: 3, codfw: 3 }`. */
export type Datacenters = Record<string, number>;

export interface NodePlan {
  /** `eqiad1`, `eqiad2`, `codfw1`. */
  name: string;
  address: string;
  datacenter: string;
  rack: string;
  /** The node's only token. */
  token: string;
}

/**
 * Plans nodes on loopback addresses that no other cluster uses: 127.x.y.11, .12, .13 in the first datacenter,
 * and .21, .22, .23 in the second. Each node is a rack of its own.
 */
export async function planNodes(datacenters: Datacenters): Promise<NodePlan[]> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const nodes = nodesBelow(`127.${randomInt(16, 240)}.${randomInt(1, 255)}`, datacenters);
    const ports = nodes.flatMap(({ address }) => [isFree(address, CQL_PORT), isFree(address, STORAGE_PORT)]);
    if ((await Promise.all(ports)).every(Boolean)) return nodes;
  }
  throw new Error(`No loopback addresses have the ports ${CQL_PORT} and ${STORAGE_PORT} free`);
}

/** Returns an address of the same cluster that no node uses. */
export function anotherAddress(address: string): string {
  return address.replace(/\d+$/, (octet) => String((Number(octet) + 100) % 250));
}

function nodesBelow(addressBase: string, datacenters: Datacenters): NodePlan[] {
  return Object.entries(datacenters).flatMap(([datacenter, size], index) =>
    Array.from({ length: size }, (_, i) => ({
      name: `${datacenter}${i + 1}`,
      address: `${addressBase}.${(index + 1) * 10 + i + 1}`,
      datacenter,
      rack: `rack${i + 1}`,
      // The nodes of a datacenter split the ring evenly. No two nodes of a cluster can have the same token.
      token: String(RING_START + (RING_SIZE / BigInt(size)) * BigInt(i) + BigInt(index * 100)),
    })),
  );
}

async function isFree(host: string, port: number): Promise<boolean> {
  const server = createServer().listen({ host, port });
  try {
    await once(server, 'listening');
  } catch {
    return false;
  }
  await once(server.close(), 'close');
  return true;
}
