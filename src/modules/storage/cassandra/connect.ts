import { lookup } from 'node:dns/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, type ClientOptions, errors, type Host, types } from 'cassandra-driver';
import type { CassandraSettings } from '../../../config/cassandra-settings.js';

const POLL_MS = 10;
/** How long the last nodes may take to connect once most have. A node that hangs must not delay the service. */
const STRAGGLER_MS = 250;
const OWN_ADDRESS = "SELECT rpc_address FROM system.local WHERE key = 'local'";

/**
 * Returns a client that is connected to the addresses that the nodes announce. The driver keeps a contact point as the
 * address of the first node. If that address balances over several nodes, each new connection would reach another one,
 * perhaps in another datacenter. A second client therefore starts from the nodes that the first one has found.
 */
export async function connect(
  settings: CassandraSettings,
  optionsFor: (contactPoints: readonly string[]) => ClientOptions,
): Promise<Client> {
  const contactPoints = await resolveHosts(settings.hosts);
  const client = await open(optionsFor(contactPoints), settings);
  const hosts = client.getState().getConnectedHosts();
  // Without another node, the contact point may be the only way to the cluster, such as a forwarded port.
  if (hosts.length < 2) return client;
  const isDirect = await Promise.all(
    hosts.map(async (host) => !contactPoints.includes(addressOf(host)) || isOwnAddress(client, host)),
  );
  const direct = hosts.filter((_, i) => isDirect[i]).map(addressOf);
  if (direct.length === hosts.length || direct.length === 0) return client;
  void client.shutdown().catch(() => undefined);
  return open(optionsFor(direct), settings);
}

/** Resolves a name as other programs do. The driver would ask DNS before the hosts file. */
export async function addressesOf(host: string): Promise<string[]> {
  return (await lookup(host, { all: true })).map(({ address }) => address);
}

/** Returns the IP address of a node, without the port. */
export function addressOf({ address }: Pick<Host, 'address'>): string {
  return address.slice(0, address.lastIndexOf(':'));
}

async function resolveHosts(hosts: readonly string[]): Promise<string[]> {
  const addresses = (await Promise.all(hosts.map((host) => addressesOf(host).catch(() => [])))).flat();
  if (addresses.length === 0) throw new errors.NoHostAvailableError({}, 'No host could be resolved');
  return addresses;
}

/**
 * Resolves when each node in use is connected or down, or soon after most are connected. Does not use the driver's warm-up: if the first connection breaks
 * during it, `connect` rejects, `shutdown` does nothing, and the client reconnects for ever.
 */
async function open(options: ClientOptions, settings: CassandraSettings): Promise<Client> {
  const client = new Client({ ...options, pooling: { ...options.pooling, warmup: false } });
  await client.connect();
  const isUsed = (host: Host): boolean =>
    host.isUp() && options.policies?.loadBalancing?.getDistance(host) !== types.distance.ignored;
  let deadline = performance.now() + settings.connect_timeout_ms;
  while (performance.now() < deadline) {
    const used = client.hosts.values().filter(isUsed);
    const connected = used.filter((host) => client.getState().getOpenConnections(host) > 0);
    if (connected.length === used.length) break;
    if (connected.length > used.length / 2) deadline = Math.min(deadline, performance.now() + STRAGGLER_MS);
    await sleep(POLL_MS);
  }
  return client;
}

/** Also false for a node of a datacenter that the client does not use. */
function isOwnAddress(client: Client, host: Host): Promise<boolean> {
  return client.execute(OWN_ADDRESS, [], { host }).then(
    (result) => String(result.first()?.get('rpc_address')) === addressOf(host),
    () => false,
  );
}
