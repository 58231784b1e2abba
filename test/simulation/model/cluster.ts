import { types } from 'cassandra-driver';
import { type Cell, isNewer, merge, NO_ITEM, Node, type Partition, type Surroundings } from './node.js';

const { one, eachQuorum } = types.consistencies;
const { unavailableException, readTimeout, writeTimeout } = types.responseErrorCodes;
/** The replication factor in each datacenter. */
const REPLICAS = 3;
/** The majority of the replicas in one datacenter. */
export const QUORUM = 2;
/** How long a coordinator waits for replicas: Cassandra's default read and write request timeouts. */
const TIMEOUT_MS = { read: 5_000, write: 2_000 };
/**
 * How long a read waits before the coordinator also asks the third replica. This is the upper bound of the
 * `speculative_retry` that Kask recommends, MIN(99p,50ms).
 */
const SPECULATIVE_RETRY_MS = 50;

export interface Layout {
  readonly datacenters: readonly string[];
  readonly nodesPerDatacenter: number;
  /** How many hints a node delivers to each other node in a second. */
  readonly hintsPerSecond: number;
}

/** A statement: a write of `cells`, or a read of the whole partition if they are missing. */
export interface Query {
  readonly key: string;
  readonly consistency: types.consistencies;
  readonly cells?: Partition;
}

export interface Reply {
  /** An error code of the native protocol. */
  readonly error?: number;
  readonly cells?: Partition;
}

/** The state of a statement while its coordinator waits for replicas. */
interface Coordination extends Query {
  readonly coordinator: Node;
  /** By datacenter, the replicas that the coordinator considers alive. */
  readonly alive: Node[][];
  /**
   * The groups of live replicas that count for the consistency level. Each group has to give enough answers.
   */
  readonly awaited: Node[][];
  /** The virtual time at which the statement times out. */
  readonly expiresAt: number;
  /** Answers the client, and frees the coordinator's thread. Calls after the first are ignored. */
  readonly reply: (reply: Reply) => void;
}

/**
 * A model of how Cassandra coordinates statements, with three replicas in each datacenter. It shows when a
 * fault makes a statement fail, wait, or return an old value.
 *
 * A coordinator answers Unavailable if its failure detector reports too few live replicas. Otherwise it asks
 * replicas, and waits until the consistency level is met or the statement times out. A write that times out
 * is not rolled back. A replica that misses a write gets it later, from a hint or from a read repair.
 *
 * Source: the chapter "Dynamo" of Cassandra's documentation. docs/change/simulation.md says where the model
 * differs from real nodes.
 */
export class Cluster {
  readonly nodes: Node[];
  /** Called when a coordinator gets a DELETE statement. */
  onDelete?: (key: string) => void;
  /** The replicas of each token range, indexed by datacenter and then by range. */
  private readonly replicas: Node[][][];

  constructor(
    private readonly layout: Layout,
    private readonly surroundings: Surroundings,
  ) {
    const rings = layout.datacenters.map((datacenter) =>
      Array.from(
        { length: layout.nodesPerDatacenter },
        (_, i) => new Node(`${datacenter}-${i + 1}`, datacenter, surroundings),
      ),
    );
    this.nodes = rings.flat();
    this.replicas = rings.map((ring) => ring.map((_, i) => [...ring, ...ring].slice(i, i + REPLICAS)));
    const { clock, network } = surroundings;
    network.onChange = () => this.noticeChange();
    clock.every(1_000, clock.world, () =>
      this.nodes.forEach((node) => node.deliverHints(layout.hintsPerSecond)),
    );
  }

  nodesIn(datacenter: string): Node[] {
    return this.nodes.filter((node) => node.datacenter === datacenter);
  }

  /** Returns the replicas of a key, as one list for each datacenter. */
  findReplicas(key: string): Node[][] {
    let token = 0;
    for (let i = 0; i < key.length; i++) token = (token * 31 + key.charCodeAt(i)) % 65_521;
    return this.replicas.map((ranges) => ranges[token % ranges.length]!);
  }

  /** Puts a value on all replicas, as if it had been written long before the run. */
  preload(key: string, value: Buffer): void {
    const cells = new Map([[NO_ITEM, { value, timestamp: 0 }]]);
    for (const node of this.findReplicas(key).flat()) node.store(key, cells);
  }

  /** Updates all failure detectors. Call this after a node is stopped, started, paused or resumed. */
  noticeChange(): void {
    for (const node of this.nodes) for (const other of this.nodes) if (other !== node) node.watch(other);
  }

  /** Coordinates a statement. Calls `send` once with the reply, unless the coordinator is killed first. */
  execute(coordinator: Node, query: Query, send: (reply: Reply) => void): void {
    const row = query.cells?.get(NO_ITEM);
    if (row && !row.value) this.onDelete?.(query.key);
    coordinator.inThread(() => {
      const { clock } = this.surroundings;
      const { key, consistency, cells } = query;
      const timeoutMs = cells ? TIMEOUT_MS.write : TIMEOUT_MS.read;
      const timeout = clock.after(timeoutMs, coordinator.actor, () =>
        reply({ error: cells ? writeTimeout : readTimeout }),
      );
      const reply = (result: Reply): void => {
        if (!timeout.run) return;
        timeout.clear();
        coordinator.releaseThread();
        send(result);
      };
      const alive = this.findReplicas(key).map((replicas) =>
        replicas.filter((node) => coordinator.considersAlive(node)),
      );
      const awaited = this.selectAwaited(alive, query, coordinator);
      if (awaited.some((replicas) => replicas.length < requiredAnswers(query)))
        return reply({ error: unavailableException });
      const coordination = {
        key,
        consistency,
        cells,
        coordinator,
        alive,
        awaited,
        reply,
        expiresAt: timeout.at,
      };
      if (cells) this.write(coordination, cells);
      else this.read(coordination);
    });
  }

  private selectAwaited(alive: Node[][], { consistency }: Query, { datacenter }: Node): Node[][] {
    if (consistency === eachQuorum) return alive;
    return [consistency === one ? alive.flat() : alive[this.layout.datacenters.indexOf(datacenter)]!];
  }

  /**
   * Sends a write to all live replicas. In each remote datacenter, one random replica forwards it. The
   * coordinator stores a hint for each replica that has not acknowledged the write by the timeout.
   */
  private write(coordination: Coordination, cells: Partition): void {
    const { clock, network, random } = this.surroundings;
    const { coordinator, key, alive, awaited, reply } = coordination;
    const done: Node[] = [];
    const hints = clock.after(TIMEOUT_MS.write, coordinator.actor, () => {
      for (const node of this.findReplicas(key).flat())
        if (!done.includes(node)) coordinator.addHint(node, key, cells);
    });
    const acknowledge = (replica: Node): void => {
      if (done.push(replica) === alive.length * REPLICAS) hints.clear();
      if (awaited.every((group) => countAmong(group, done) >= requiredAnswers(coordination))) reply({});
    };
    const writeAll = (from: Node, replicas: Node[]): void => {
      for (const replica of replicas)
        this.ask(coordination, {
          from,
          replica,
          task: () => replica.store(key, cells),
          onAnswer: () => acknowledge(replica),
        });
    };
    for (const replicas of alive) {
      const forwarder = random.pick<Node | undefined>(replicas);
      if (!forwarder || forwarder.datacenter === coordinator.datacenter) writeAll(coordinator, replicas);
      else network.send(coordinator, forwarder, () => writeAll(forwarder, replicas));
    }
  }

  /**
   * Asks a quorum, and the third replica after a delay. Cassandra does not replace a slow replica at
   * EACH_QUORUM.
   */
  private read(coordination: Coordination): void {
    const { clock, random } = this.surroundings;
    const { coordinator, key, consistency, awaited } = coordination;
    const answers = new Map<Node, Partition>();
    const readFrom = (replica: Node): void => {
      let cells: Partition;
      const onAnswer = (): void => {
        if (answers.set(replica, cells).size !== awaited.length * QUORUM) return;
        speculation?.clear();
        this.repair(coordination, answers);
      };
      this.ask(coordination, {
        from: coordinator,
        replica,
        task: () => (cells = new Map(replica.partitions.get(key))),
        onAnswer,
      });
    };
    let spare: Node | undefined;
    for (const replicas of awaited) {
      spare =
        replicas.length > QUORUM ? random.pick(replicas.filter((node) => node !== coordinator)) : undefined;
      for (const replica of replicas) if (replica !== spare) readFrom(replica);
    }
    const speculation =
      spare && consistency !== eachQuorum
        ? clock.after(SPECULATIVE_RETRY_MS, coordinator.actor, () => readFrom(spare))
        : undefined;
  }

  /**
   * Blocking read repair: writes the newest cells to the replicas that lacked them, and then replies.
   */
  private repair(coordination: Coordination, answers: Map<Node, Partition>): void {
    const { coordinator: from, key, reply } = coordination;
    const cells = answers.values().reduce(merge, new Map<string, Cell>());
    let repairs = 0;
    const onAnswer = () => --repairs === 0 && reply({ cells });
    for (const [replica, found] of answers) {
      if (!cells.entries().some(([item, cell]) => isNewer(cell, found.get(item)))) continue;
      repairs++;
      this.ask(coordination, { from, replica, task: () => replica.store(key, cells), onAnswer });
    }
    if (repairs === 0) reply({ cells });
  }

  /** Sends a task to a replica. Calls `onAnswer` when the replica's answer reaches the coordinator. */
  private ask(
    { coordinator, expiresAt }: Coordination,
    { from, replica, task, onAnswer }: { from: Node; replica: Node; task: () => void; onAnswer: () => void },
  ): void {
    const { network } = this.surroundings;
    const { actor } = coordinator;
    const answer = (): void => {
      task();
      if (replica === coordinator) onAnswer();
      else if (coordinator.actor === actor) network.send(replica, coordinator, onAnswer);
    };
    if (from === replica) replica.compute(answer, expiresAt);
    else network.send(from, replica, () => replica.compute(answer, expiresAt));
  }
}

/** Returns how many replicas of each awaited group have to answer. */
function requiredAnswers({ consistency }: Query): number {
  return consistency === one ? 1 : QUORUM;
}

function countAmong(nodes: readonly Node[], among: readonly Node[]): number {
  let count = 0;
  for (const node of nodes) if (among.includes(node)) count++;
  return count;
}
