import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer, type TlsOptions } from 'node:tls';
import { FrameSplitter, HEADER_BYTES, OPCODE, Reader, readExecution } from './frames.js';
import {
  inet,
  int,
  noItems,
  prepared,
  rows,
  sessionRows,
  short,
  string,
  textMap,
  textSet,
  TYPE,
  VOID,
} from './results.js';

/** A message of the client. */
export interface ClientMessage {
  stream: number;
  opcode: number;
  body: Buffer;
  /** The contents of EXECUTE. */
  execution?: Execution;
}

export interface Execution {
  statement: 'get' | 'set' | 'delete' | 'listItems' | 'changeItems';
  consistency: number;
  key: string;
  value?: Buffer;
  ttlSeconds?: number;
  /** In microseconds since the epoch. */
  timestamp?: number;
}

/** Replaces the correct answer to a message. If it returns `true`, the correct answer follows. */
export type Behaviour = (message: ClientMessage, connection: ClientConnection) => boolean | void;

/** A row of `system.peers`. */
export interface Peer {
  address: string;
  datacenter?: string;
  release?: string;
  cluster?: string;
}

export const NODE_CHANGES = ['UP', 'DOWN', 'NEW_NODE', 'REMOVED_NODE'] as const;
type NodeChange = (typeof NODE_CHANGES)[number];

export interface NodeOptions {
  address?: string;
  port?: number;
  datacenter?: string;
  cluster?: string;
  tls?: TlsOptions;
}

/**
 * A server that speaks as much of version 4 of the protocol as the driver and the statements of a session
 * need, and breaks its rules when a test asks for it. Rows are kept in a map, and metadata is discarded.
 */
export class MisbehavingNode {
  readonly messages: ClientMessage[] = [];
  readonly connections: ClientConnection[] = [];
  readonly rows = new Map<string, Buffer>();
  release = '5.0.6';
  peers: Peer[] = [];
  /** The replication of every keyspace. Without it, the schema lists none. */
  replication?: Record<string, string>;
  private readonly behaviours = new Map<number, Behaviour>();

  private constructor(
    private readonly server: Server,
    readonly address: string,
    public datacenter: string,
    public cluster: string,
  ) {}

  static async start(options: NodeOptions = {}): Promise<MisbehavingNode> {
    const { address = '127.0.0.1', port = 0, datacenter = 'eqiad', cluster = 'sessions', tls } = options;
    const accept = (socket: Socket): void => node.accept(socket);
    const server = tls ? createTlsServer(tls, accept) : createServer(accept);
    const node = new MisbehavingNode(server, address, datacenter, cluster);
    await once(server.listen(port, address), 'listening');
    return node;
  }

  accept(socket: Socket): void {
    this.connections.push(new ClientConnection(this, socket));
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  /**
   * Returns the last open connection, or the last one if all are closed. Kask also opens brief connections to
   * check a node, so the newest connection is not always the driver's.
   */
  get lastConnection(): ClientConnection {
    return this.connections.findLast(({ socket }) => !socket.destroyed) ?? this.connections.at(-1)!;
  }

  get openConnections(): number {
    return this.connections.filter((each) => each.isOpen).length;
  }

  executions(): Execution[] {
    return this.messages.flatMap((each) => each.execution ?? []);
  }

  on(opcode: number, behaviour: Behaviour): void {
    this.behaviours.set(opcode, behaviour);
  }

  /** Answers messages of this kind correctly again. */
  behave(opcode: number): void {
    this.behaviours.delete(opcode);
  }

  /** Sends an event about a node to all clients. */
  announce({ address }: Peer, change: NodeChange = 'NEW_NODE'): void {
    const type = change.endsWith('_NODE') ? 'TOPOLOGY_CHANGE' : 'STATUS_CHANGE';
    const event = [string(type), string(change), Buffer.of(4), inet(address), int(this.port)];
    for (const each of this.connections) each.reply({ stream: -1 }, OPCODE.event, Buffer.concat(event));
  }

  async stop(): Promise<void> {
    for (const connection of this.connections) connection.cut();
    this.server.close();
    await once(this.server, 'close');
  }

  receive(message: ClientMessage, connection: ClientConnection): void {
    this.messages.push(message);
    const behaviour = this.behaviours.get(message.opcode);
    if (!behaviour || behaviour(message, connection) === true) this.answer(message, connection);
  }

  /** Sends the correct answer. */
  answer(message: ClientMessage, connection: ClientConnection): void {
    const { opcode, body, execution } = message;
    if (opcode === OPCODE.options) connection.reply(message, OPCODE.supported, short(0));
    if (opcode === OPCODE.startup || opcode === OPCODE.register) connection.reply(message, OPCODE.ready);
    if (opcode === OPCODE.authResponse) connection.reply(message, OPCODE.authSuccess, int(-1));
    if (opcode === OPCODE.query) connection.reply(message, OPCODE.result, this.query(String(body)));
    if (opcode === OPCODE.prepare)
      connection.reply(message, OPCODE.result, prepared(String(body.subarray(4))));
    if (execution) connection.reply(message, OPCODE.result, this.execute(execution));
  }

  private query(cql: string): Buffer {
    const { text } = TYPE;
    if (cql.includes('system.local')) return describeNodes([this]);
    if (cql.includes('system.peers')) return describeNodes(this.peers);
    if (cql.includes('system_schema.keyspaces') && this.replication)
      return rows({ replication: TYPE.textMap }, [[textMap(this.replication)]]);
    if (!cql.includes('system_schema.columns')) return rows({ key: text }, []);
    return rows({ column_name: text, type: text, kind: text }, [
      ['key', 'text', 'partition_key'],
      ['value', 'blob', 'regular'],
    ]);
  }

  private execute({ statement, key, value }: Execution): Buffer {
    if (statement === 'get') return sessionRows(key, this.rows.get(key));
    if (statement === 'listItems') return noItems();
    if (statement === 'set' && value) this.rows.set(key, value);
    else this.rows.delete(key);
    return VOID;
  }
}

function describeNodes(nodes: readonly Peer[]): Buffer {
  const { text } = TYPE;
  return rows(
    {
      rpc_address: TYPE.inet,
      cluster_name: text,
      data_center: text,
      release_version: text,
      partitioner: text,
      tokens: TYPE.textSet,
    },
    nodes.map(({ address, cluster = null, datacenter = null, release = null }) => {
      const token = address.replaceAll('.', '');
      return [inet(address), cluster, datacenter, release, 'Murmur3Partitioner', textSet(token)];
    }),
  );
}

export class ClientConnection {
  isOpen = true;

  constructor(
    private readonly node: MisbehavingNode,
    readonly socket: Socket,
  ) {
    const frames = new FrameSplitter((message) => this.read(message));
    socket.on('data', (chunk: Buffer) => frames.read(chunk));
    socket.on('error', () => undefined).on('close', () => (this.isOpen = false));
  }

  reply({ stream }: Pick<ClientMessage, 'stream'>, opcode: number, body?: Buffer): void {
    this.write(frame(stream, opcode, body));
  }

  replyError(to: ClientMessage, code: number, message = 'as the test wants it', details?: Buffer): void {
    this.reply(to, OPCODE.error, Buffer.concat([int(code), string(message), details ?? Buffer.alloc(0)]));
  }

  write(...frames: Buffer[]): void {
    if (!this.socket.destroyed) this.socket.write(Buffer.concat(frames));
  }

  cut(): void {
    this.socket.destroy();
  }

  private read(message: Buffer): void {
    const opcode = message.readUInt8(4);
    const execution = opcode === OPCODE.execute ? executionOf(message) : undefined;
    const body = message.subarray(HEADER_BYTES);
    this.node.receive({ stream: message.readInt16BE(2), opcode, body, execution }, this);
  }
}

export function frame(stream: number, opcode: number, body: Buffer = Buffer.alloc(0)): Buffer {
  const head = Buffer.alloc(HEADER_BYTES);
  head.writeUInt8(0x84, 0);
  head.writeInt16BE(stream, 2);
  head.writeUInt8(opcode, 4);
  head.writeInt32BE(body.length, 5);
  return Buffer.concat([head, body]);
}

/** This node uses the text of a prepared statement as its id. */
function executionOf(message: Buffer): Execution {
  const { cql, consistency, values, timestamp } = readExecution(new Reader(message), String);
  const key = String(values[0]);
  if (cql.includes(' item'))
    return { statement: cql.startsWith('SELECT') ? 'listItems' : 'changeItems', consistency, key };
  const statement = cql.startsWith('SELECT') ? 'get' : cql.startsWith('INSERT') ? 'set' : 'delete';
  return {
    statement,
    consistency,
    key,
    value: values[1] ?? undefined,
    ttlSeconds: values[2]?.readInt32BE(),
    timestamp: timestamp === undefined ? undefined : Number(timestamp),
  };
}
