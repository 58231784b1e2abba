import { lookup } from 'node:dns/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, type ClientOptions, errors, type Host, policies } from 'cassandra-driver';
import type { CassandraSettings } from '../../../config/cassandra-settings.js';
import { identify, type NodeIdentity, refusalOf } from './node-identity.js';

/** How long the last nodes may take to answer once others have. A node that hangs must not delay the service. */
export const STRAGGLER_MS = 250;
export const RETRY_MS = 500;
/** Failed searches are repeated less and less often: checking a password costs a node much CPU time. */
export const MAX_RETRY_MS = 2_000;

/** A lookup cannot be cancelled, and Node.js runs only two at a time. Retries must not queue up behind a silent DNS server. */
const lookups = new Map<string, Promise<string[]>>();

/** The cluster that a process has used, with the addresses of its local nodes. */
export interface KnownCluster {
  name: string;
  datacenter: string;
  addresses: readonly string[];
}

export interface SearchOptions {
  /** The result of `connectionOptions`. */
  connection: ClientOptions;
  known?: KnownCluster;
  signal?: AbortSignal;
  /** Called for a node that gets no requests, because it is not the expected one. */
  onRefusal?: (address: string, reason: string) => void;
}

export interface ContactPoint extends NodeIdentity {
  address: string;
  /** The addresses in its `system.peers`. */
  peers: readonly string[];
}

/**
 * Returns a node of the right cluster, and all addresses in the order of `cassandra.hosts`. Tries all at the same time: the
 * driver would try them one after the other, and accept any cluster.
 */
export async function findContactPoint(
  settings: CassandraSettings,
  options: SearchOptions,
): Promise<{ contact: ContactPoint; addresses: string[] }> {
  const { known, onRefusal } = options;
  const { addresses, contacts, failures } = await greetAll(settings, options);
  const name = known?.name ?? mainCluster(contacts, addresses);
  const accepted = contacts.filter((contact) => {
    const reason = refusalOf(contact, { cluster: name });
    if (reason === undefined) return true;
    failures[`${contact.address}:${settings.port}`] = reason;
    onRefusal?.(contact.address, reason);
    return false;
  });
  const local = known?.datacenter ?? settings.local_dc;
  const contact = accepted.find(({ datacenter }) => datacenter === local) ?? accepted[0];
  if (contact) return { contact, addresses };
  throw new errors.NoHostAvailableError(failures, addresses.length ? undefined : 'No host could be resolved');
}

/** Resolves when all hosts have answered or failed, or soon after a usable one has answered. */
async function greetAll({ hosts, port }: CassandraSettings, { connection, known, signal }: SearchOptions) {
  const entries = [...hosts, ...(known?.addresses ?? [])];
  const resolved = entries.map((): string[] => []);
  const greetings = new Map<string, Promise<void>>();
  const answers = new Map<string, ContactPoint>();
  const failures: Record<string, unknown> = {};
  let isOver = false;
  let onUsable = (): void => undefined;
  const usable = new Promise<void>((resolve) => (onUsable = resolve));

  const tryAddress = async (address: string): Promise<void> => {
    if (isOver || signal?.aborted || answers.has(address)) return;
    try {
      const contact = await greet(address, connection);
      answers.set(address, contact);
      if (known ? contact.cluster === known.name : hasHalf(answers, contact, resolved)) onUsable();
    } catch (error) {
      if (error instanceof errors.NoHostAvailableError) Object.assign(failures, error.innerErrors);
      else failures[`${address}:${port}`] = error;
    }
  };
  const tryEntry = async (entry: string, i: number): Promise<void> => {
    const addresses = (resolved[i] = await addressesOf(entry).catch(() => resolved[i]!));
    await Promise.all(addresses.map((address) => shared(greetings, address, tryAddress)));
  };
  const tryAll = () => Promise.all(entries.map(tryEntry));

  // While one host is silent, another one may start.
  const retries = setInterval(() => void tryAll(), RETRY_MS).unref();
  await Promise.race([tryAll(), usable.then(() => sleep(STRAGGLER_MS, undefined, { ref: false }))]);
  isOver = true;
  clearInterval(retries);
  const addresses = [...new Set(resolved.flat())];
  return { addresses, contacts: addresses.flatMap((address) => answers.get(address) ?? []), failures };
}

/** Returns the name of the cluster that contains most of the addresses. Throws if two contain equally many. */
function mainCluster(contacts: readonly ContactPoint[], addresses: readonly string[]): string | undefined {
  const clusters = [...new Set(contacts.map(({ cluster }) => cluster))].map((name) => {
    const nodes = contacts.filter(({ cluster }) => cluster === name);
    const size = countIn(contacts, name, addresses);
    return { name, size, description: `"${name}" at ${nodes.map(({ address }) => address).join(', ')}` };
  });
  const [first, second] = clusters.sort((a, b) => b.size - a.size);
  if (!second || second.size < first!.size) return first?.name;
  const found = clusters.map(({ description }) => description).join(' and ');
  throw new Error(`cassandra.hosts has nodes of several clusters: ${found}`);
}

/** At the start, the fastest node may be a stray one of another cluster. */
function hasHalf(
  answers: Map<string, ContactPoint>,
  { cluster }: ContactPoint,
  resolved: string[][],
): boolean {
  const addresses = [...new Set(resolved.flat())];
  return 2 * countIn([...answers.values()], cluster, addresses) >= addresses.length;
}

/** Counts the addresses that are nodes of a cluster, according to its nodes among the contacts. */
function countIn(contacts: readonly ContactPoint[], name: string, addresses: readonly string[]): number {
  const nodes = contacts.flatMap(({ cluster, address, peers }) =>
    cluster === name ? [address, ...peers] : [],
  );
  return addresses.filter((address) => nodes.includes(address)).length;
}

/** If the first queries fail, the driver (4.10) leaves their connection open, and has no public method to close it. */
export async function connectOrClose(client: Client): Promise<void> {
  try {
    await client.connect();
  } catch (error) {
    (
      client as { controlConnection?: { connection?: { close(): void } } }
    ).controlConnection?.connection?.close();
    throw error;
  }
}

/** Logs in to one node, and disconnects again. */
export async function greet(address: string, connection: ClientOptions): Promise<ContactPoint> {
  const peers: string[] = [];
  const contactPoints = [address];
  // The driver skips a peer without an address. It then neither connects to the peer nor sorts its tokens.
  const translate = (peer: string, _port: number, callback: () => void): void => {
    peers.push(peer);
    callback();
  };
  const client = new Client({
    ...connection,
    contactPoints,
    policies: {
      loadBalancing: new policies.loadBalancing.RoundRobinPolicy(),
      addressResolution: Object.assign(policies.defaultAddressTranslator(), { translate }),
    },
    pooling: { warmup: false },
    isMetadataSyncEnabled: false,
  });
  await connectOrClose(client);
  // See ClusterClient.open.
  contactPoints.length = 0;
  try {
    return { ...(await identify(client)), address, peers };
  } finally {
    void client.shutdown().catch(() => undefined);
  }
}

/** Resolves a name as other programs do. The driver would ask DNS before the hosts file. */
export function addressesOf(host: string): Promise<string[]> {
  return shared(lookups, host, async () => (await lookup(host, { all: true })).map(({ address }) => address));
}

/** Returns the IP address of a node, without the port. */
export function addressOf({ address }: Pick<Host, 'address'>): string {
  return address.slice(0, address.lastIndexOf(':'));
}

/** Calls `start`, unless a call for this key is still running. */
function shared<T>(running: Map<string, Promise<T>>, key: string, start: (key: string) => Promise<T>) {
  const result = running.get(key) ?? start(key).finally(() => running.delete(key));
  running.set(key, result);
  return result;
}
