import { types } from 'cassandra-driver';
import { type Cell, isNewer, Node, type Surroundings } from './node.js';

const { one, eachQuorum } = types.consistencies;
const { unavailableException, readTimeout, writeTimeout } = types.responseErrorCodes;
const REPLICAS = 3;
const QUORUM = 2;
/** The defaults of Cassandra, and the `speculative_retry` that we recommend. */
const TIMEOUT_MS = { read: 5_000, write: 2_000 };
const SPECULATIVE_RETRY_MS = 50;

export interface Layout {
  readonly datacenters: readonly string[];
  readonly nodesPerDatacenter: number;
  /** From each node to each other one. */
  readonly hintsPerSecond: number;
}

/** Writes the cell, or reads if there is none. */
export interface Query {
  readonly key: string;
  readonly consistency: types.consistencies;
  readonly cell?: Cell;
}

export interface Reply {
  /** An error code of the native protocol. */
  readonly error?: number;
  readonly cell?: Cell;
}

interface Coordination extends Query {
  readonly coordinator: Node;
  /** By datacenter, the replicas that the coordinator considers alive. */
  readonly alive: Node[][];
  /** The part of `alive` that counts for the consistency level. */
  readonly awaited: Node[][];
  readonly expiresAt: number;
  /** Only the first call counts. */
  readonly reply: (reply: Reply) => void;
}

/** Cassandra with three replicas in each datacenter. docs/change/simulation.md compares it with real nodes. */
export class Cluster {
  readonly nodes: Node[];
  /** By datacenter and range of tokens. */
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

  /** By datacenter. */
  replicasOf(key: string): Node[][] {
    let token = 0;
    for (let i = 0; i < key.length; i++) token = (token * 31 + key.charCodeAt(i)) % 65_521;
    return this.replicas.map((ranges) => ranges[token % ranges.length]!);
  }

  /** Has to be called after a node was stopped, started, paused or resumed. */
  noticeChange(): void {
    for (const node of this.nodes) for (const other of this.nodes) if (other !== node) node.watch(other);
  }

  execute(coordinator: Node, query: Query, send: (reply: Reply) => void): void {
    coordinator.inThread(() => {
      const { clock } = this.surroundings;
      const { key, consistency, cell } = query;
      const timeoutMs = cell ? TIMEOUT_MS.write : TIMEOUT_MS.read;
      const timeout = clock.after(timeoutMs, coordinator.actor, () =>
        reply({ error: cell ? writeTimeout : readTimeout }),
      );
      const reply = (result: Reply): void => {
        if (!timeout.run) return;
        timeout.clear();
        coordinator.releaseThread();
        send(result);
      };
      const alive = this.replicasOf(key).map((replicas) => replicas.filter((node) => coordinator.sees(node)));
      const awaited = this.awaited(alive, query, coordinator);
      if (awaited.some((replicas) => replicas.length < needed(query)))
        return reply({ error: unavailableException });
      const coordination = {
        key,
        consistency,
        cell,
        coordinator,
        alive,
        awaited,
        reply,
        expiresAt: timeout.at,
      };
      if (cell) this.write(coordination, cell);
      else this.read(coordination);
    });
  }

  private awaited(alive: Node[][], { consistency }: Query, { datacenter }: Node): Node[][] {
    if (consistency === eachQuorum) return alive;
    return [consistency === one ? alive.flat() : alive[this.layout.datacenters.indexOf(datacenter)]!];
  }

  /** In each other datacenter, one random replica forwards the write. A replica that does not acknowledge it gets a hint. */
  private write(coordination: Coordination, cell: Cell): void {
    const { clock, network, random } = this.surroundings;
    const { coordinator, key, alive, awaited, reply } = coordination;
    const done: Node[] = [];
    const hints = clock.after(TIMEOUT_MS.write, coordinator.actor, () => {
      for (const node of this.replicasOf(key).flat())
        if (!done.includes(node)) coordinator.addHint(node, key, cell);
    });
    const acknowledge = (replica: Node): void => {
      if (done.push(replica) === alive.length * REPLICAS) hints.clear();
      if (awaited.every((group) => countOf(group, done) >= needed(coordination))) reply({});
    };
    const writeAll = (from: Node, replicas: Node[]): void => {
      for (const replica of replicas)
        this.ask(coordination, {
          from,
          replica,
          task: () => replica.store(key, cell),
          onAnswer: () => acknowledge(replica),
        });
    };
    for (const replicas of alive) {
      const forwarder = random.pick<Node | undefined>(replicas);
      if (!forwarder || forwarder.datacenter === coordinator.datacenter) writeAll(coordinator, replicas);
      else network.send(coordinator, forwarder, () => writeAll(forwarder, replicas));
    }
  }

  /** Asks a quorum, and the third replica after a delay. Cassandra does not replace a slow replica at EACH_QUORUM. */
  private read(coordination: Coordination): void {
    const { clock, random } = this.surroundings;
    const { coordinator, key, consistency, awaited } = coordination;
    const answers = new Map<Node, Cell | undefined>();
    const readFrom = (replica: Node): void => {
      let cell: Cell | undefined;
      const onAnswer = (): void => {
        if (answers.set(replica, cell).size !== awaited.length * QUORUM) return;
        speculation?.clear();
        this.repair(coordination, answers);
      };
      this.ask(coordination, {
        from: coordinator,
        replica,
        task: () => (cell = replica.rows.get(key)),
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

  /** Answers with the latest cell, after all replicas that were read have it. */
  private repair(coordination: Coordination, answers: Map<Node, Cell | undefined>): void {
    const { coordinator: from, key, reply } = coordination;
    let cell: Cell | undefined;
    for (const each of answers.values()) if (isNewer(each, cell)) cell = each;
    let repairs = 0;
    const onAnswer = () => --repairs === 0 && reply({ cell });
    for (const [replica, found] of answers) {
      if (!isNewer(cell, found)) continue;
      repairs++;
      this.ask(coordination, { from, replica, task: () => replica.store(key, cell!), onAnswer });
    }
    if (repairs === 0) reply({ cell });
  }

  /** Lets a replica run a task, and answer the coordinator. */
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

function needed({ consistency }: Query): number {
  return consistency === one ? 1 : QUORUM;
}

function countOf(nodes: readonly Node[], among: readonly Node[]): number {
  let count = 0;
  for (const node of nodes) if (among.includes(node)) count++;
  return count;
}
