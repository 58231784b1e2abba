import { setTimeout as sleep } from 'node:timers/promises';
import {
  Client,
  type DseClientOptions,
  type EmptyCallback,
  type Host,
  type HostMap,
  policies,
  types,
} from 'cassandra-driver';
import type { CassandraSettings } from '../../../config/cassandra-settings.js';
import {
  addressOf,
  connectOrClose,
  findContactPoint,
  RETRY_MS,
  type SearchOptions,
  STRAGGLER_MS,
} from './contact-points.js';
import { identify, refusalOf } from './node-identity.js';

const POLL_MS = 10;
/** Longer than the heartbeat interval of the service: the driver tests only an idle connection. */
const CHECK_TIMEOUT_MS = 12_000;

export interface ClusterClientOptions extends SearchOptions {
  /** Further options of the driver, besides `connection`. */
  driver: DseClientOptions;
  /** Restricts the client to one datacenter. The driver's own option leaves a connection open if it does not exist. */
  chooseDatacenter?: (contactPoints: readonly string[], nodes: readonly Host[]) => string | undefined;
}

interface Scope {
  cluster: string;
  chooseDatacenter: (nodes: readonly Host[]) => string | undefined;
  onRefusal: SearchOptions['onRefusal'];
}

/**
 * A client of the driver that uses only members: nodes that have reported the right cluster name on their current connection
 * (ADR 0024). A caller that chooses the `host` of a statement has to choose a member. Emits `memberUp` for each new one.
 */
export class ClusterClient extends Client {
  /** Undefined if the client uses all datacenters. */
  datacenter: string | undefined;
  private readonly checks = new Map<Host, 'running' | 'passed' | 'refused'>();
  private checkTimer: NodeJS.Timeout | undefined;

  private constructor(
    private readonly driverOptions: DseClientOptions & { contactPoints: string[] },
    readonly scope: Scope,
  ) {
    super({
      ...driverOptions,
      policies: { ...driverOptions.policies, loadBalancing: new MembersPolicy() },
      // If the first connection breaks during the warm-up, `connect` rejects, `shutdown` does nothing, and the client
      // reconnects for ever.
      pooling: { ...driverOptions.pooling, warmup: false },
    });
    this.on('hostUp', () => this.checkNodes());
    for (const event of ['hostDown', 'hostRemove']) this.on(event, (host: Host) => this.checks.delete(host));
  }

  /**
   * Returns a client that is connected to the addresses that the nodes announce. The driver keeps a contact point as the
   * address of the first node. If that address balances over several nodes, each new connection would reach another one,
   * perhaps in another datacenter. A second client therefore starts from a node that the first one has found.
   */
  static async create(settings: CassandraSettings, options: ClusterClientOptions): Promise<ClusterClient> {
    const { contact, addresses } = await findContactPoint(settings, options);
    const scope: Scope = {
      cluster: contact.cluster,
      chooseDatacenter: (nodes) => options.chooseDatacenter?.(addresses, nodes),
      onRefusal: options.onRefusal,
    };
    const openAt = (address: string): Promise<ClusterClient> => {
      options.signal?.throwIfAborted();
      const all = { ...options.connection, ...options.driver, contactPoints: [address] };
      const isBalancer = address === contact.address && address !== contact.announcedAddress;
      return new ClusterClient(all, scope).open(
        settings.connect_timeout_ms,
        isBalancer ? address : undefined,
      );
    };
    const client = await openAt(contact.address);
    const members = client.members().map(addressOf);
    const other = members.find((address) => address !== contact.address);
    const isDirect = contact.announcedAddress === contact.address && members.includes(contact.address);
    // Without another node, the contact point may be the only way to the cluster, such as a forwarded port.
    if (isDirect || !other) return client;
    void client.close();
    return openAt(other);
  }

  /** Returns the nodes of all datacenters. A left-over row of `system.peers` has no datacenter, and is not a node. */
  nodes(): Host[] {
    return this.hosts.values().filter(({ datacenter }) => Boolean(datacenter));
  }

  members(): Host[] {
    return this.hosts.values().filter((host) => this.isMember(host));
  }

  isMember(host: Host): boolean {
    return this.checks.get(host) === 'passed';
  }

  /** A node is down while another one has its address. */
  isUp(host: Host): boolean {
    return host.isUp() && this.checks.get(host) !== 'refused';
  }

  connectsTo({ datacenter }: Host): boolean {
    return Boolean(datacenter) && datacenter === (this.datacenter ?? datacenter);
  }

  /** Fails the requests in flight. Never rejects. */
  async close(): Promise<void> {
    clearInterval(this.checkTimer);
    this.checks.clear();
    await this.shutdown().catch(() => undefined);
  }

  /**
   * Resolves when each node in use is a member or down, or soon after enough are: one for the service, most for a command.
   * The address of a load balancer is not enough.
   */
  private async open(timeoutMs: number, balancer?: string): Promise<this> {
    await connectOrClose(this);
    // When no node is left, the driver (4.10) starts again from the contact points. Each time it leaves a connection open, and
    // an early error on the new one ends the process with an unhandled rejection. Without them it waits for its nodes.
    this.driverOptions.contactPoints.length = 0;
    // The driver reports no event for the first connection to a node, and a check may fail.
    this.checkTimer = setInterval(() => this.checkNodes(), RETRY_MS).unref();
    let deadline = performance.now() + timeoutMs;
    while (performance.now() < deadline) {
      this.checkNodes();
      const candidates = this.hosts.values().filter((host) => this.isCandidate(host)).length;
      const members = this.members().length;
      if (members === candidates) break;
      const hasNode = this.members().some((host) => addressOf(host) !== balancer);
      const isEnough = hasNode && (this.datacenter !== undefined || members > candidates / 2);
      if (isEnough) deadline = Math.min(deadline, performance.now() + STRAGGLER_MS);
      await sleep(POLL_MS);
    }
    return this;
  }

  private isCandidate(host: Host): boolean {
    return this.connectsTo(host) && this.isUp(host);
  }

  private checkNodes(): void {
    for (const host of this.getState().getConnectedHosts())
      if (this.isCandidate(host) && !this.checks.has(host)) void this.check(host);
  }

  private async check(host: Host): Promise<void> {
    this.checks.set(host, 'running');
    const node = await identify(this, { host, readTimeout: CHECK_TIMEOUT_MS }).catch(() => undefined);
    // The connection was lost meanwhile.
    if (this.checks.get(host) !== 'running') return;
    if (!node) return void this.checks.delete(host);
    const reason = refusalOf(node, { cluster: this.scope.cluster, datacenter: this.datacenter });
    this.checks.set(host, reason === undefined ? 'passed' : 'refused');
    if (reason === undefined) this.emit('memberUp', host);
    else this.scope.onRefusal?.(addressOf(host), reason);
  }
}

/** Also keeps the driver from reading the list of nodes from a node of another cluster. */
class MembersPolicy extends policies.loadBalancing.RoundRobinPolicy {
  private owner!: ClusterClient;
  private turn = 0;

  override init(client: ClusterClient, hosts: HostMap, callback: EmptyCallback): void {
    this.owner = client;
    client.datacenter = client.scope.chooseDatacenter(client.nodes());
    super.init(client, hosts, callback);
  }

  override getDistance(host: Host): types.distance {
    return this.owner.connectsTo(host) ? types.distance.local : types.distance.ignored;
  }

  override newQueryPlan(
    _keyspace: string,
    _options: unknown,
    callback: (error: Error, plan: Iterator<Host>) => void,
  ): void {
    const members = this.owner.members();
    const first = this.turn++ % members.length;
    // The types of the driver require an error.
    callback(null as unknown as Error, [...members.slice(first), ...members.slice(0, first)].values());
  }
}
