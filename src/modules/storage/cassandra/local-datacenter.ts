import { type Client, type EmptyCallback, type Host, type HostMap, policies, types } from 'cassandra-driver';
import { addressOf } from './connect.js';

type Node = Pick<Host, 'address' | 'datacenter'>;

/**
 * Restricts the driver to the nodes of one datacenter: `cassandra.local_dc` or, if that is not set, the datacenter of the
 * contact points. The driver's own option leaves a connection open at each attempt when the datacenter does not exist.
 */
export class LocalDatacenterPolicy extends policies.loadBalancing.RoundRobinPolicy {
  /** Given to the driver, and emptied once it has connected. */
  readonly contactPoints: string[];

  constructor(
    contactPoints: readonly string[],
    public datacenter: string | undefined,
  ) {
    super();
    this.contactPoints = [...contactPoints];
  }

  /**
   * When no node is left, the driver (4.10) starts again from the contact points. Each time it leaves a connection open, and
   * an early error on the new one ends the process with an unhandled rejection. Without contact points it does not start
   * again, and CassandraService replaces the client instead.
   */
  override init(client: Client, hosts: HostMap, callback: EmptyCallback): void {
    this.datacenter ??= datacenterOf(this.contactPoints, hosts.values());
    this.contactPoints.length = 0;
    super.init(client, hosts, callback);
  }

  override getDistance(host: Host): types.distance {
    return host.datacenter === this.datacenter ? types.distance.local : types.distance.ignored;
  }
}

/** If the contact points are in several datacenters, the first in the file decides, so all services choose the same one. */
export function datacenterOf(contactPoints: readonly string[], nodes: readonly Node[]): string | undefined {
  const contacts = contactPoints.map((address) => nodes.find((node) => addressOf(node) === address));
  return (contacts.find((node) => node !== undefined) ?? nodes[0])?.datacenter;
}

/** Returns the name, or throws if the cluster has no such datacenter. */
export function requireDatacenter(name: string | undefined, nodes: readonly Node[]): string {
  const datacenters = datacentersOf(nodes);
  if (name !== undefined && datacenters.includes(name)) return name;
  throw new Error(
    `cassandra.local_dc is ${name}, but the datacenters of the cluster are: ${datacenters.join(', ')}`,
  );
}

export function datacentersOf(nodes: readonly Pick<Host, 'datacenter'>[]): string[] {
  return [...new Set(nodes.map((node) => node.datacenter))].sort();
}
