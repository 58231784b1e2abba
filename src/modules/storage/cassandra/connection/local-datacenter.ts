import type { Host } from 'cassandra-driver';
import { ConnectionError } from '../cassandra-errors.js';
import { addressOf } from './contact-points.js';

type Node = Pick<Host, 'address' | 'datacenter'>;

/** If the contact points are in several datacenters, the first in the file decides, so all services choose the same one. */
export function findDatacenter(contactPoints: readonly string[], nodes: readonly Node[]): string | undefined {
  const contacts = contactPoints.map((address) => nodes.find((node) => addressOf(node) === address));
  return (contacts.find((node) => node !== undefined) ?? nodes[0])?.datacenter;
}

/** Returns the name, or throws if the cluster has no such datacenter. */
export function requireDatacenter(name: string | undefined, nodes: readonly Node[]): string {
  const datacenters = listDatacenters(nodes);
  if (name !== undefined && datacenters.includes(name)) return name;
  throw new ConnectionError(
    'unknown_datacenter',
    `cassandra.local_dc is ${name}, but the datacenters of the cluster are: ${datacenters.join(', ')}`,
  );
}

export function listDatacenters(nodes: readonly Pick<Host, 'datacenter'>[]): string[] {
  return [...new Set(nodes.map((node) => node.datacenter))].sort();
}
