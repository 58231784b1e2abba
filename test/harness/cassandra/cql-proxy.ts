import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { type Execution, FrameSplitter, OPCODE, Reader, readExecution } from './frames.js';

const RESULT_PREPARED = 4;

/**
 * Forwards connections to a node, and records the statements that are executed (native protocol v4). A client
 * takes the address of its contact point for that of the node, so all its requests pass here.
 */
export class CqlProxy {
  readonly executions: Execution[] = [];
  /** Delays the answers of the node. While it is set, the end of a connection is not answered either. */
  delayMs = 0;
  /**
   * The capacity of the node. Further EXECUTE frames of all connections wait in one queue, as in an
   * overloaded node, also if their client has given up. Other frames, such as heartbeats, pass at once.
   */
  executionsPerSecond = Infinity;
  /** Is called when a statement goes to the node. `executions` also has those that still wait. */
  onForwarded?: (execution: Execution) => void;
  /** Each function forwards one EXECUTE frame, the oldest first. */
  private readonly waiting: (() => void)[] = [];
  /** The earliest time for the next frame that arrives, by `performance.now()`. */
  private freeAt = 0;
  private readonly statements = new Map<string, string>();
  private readonly sockets = new Set<Socket>();

  private constructor(
    private readonly server: Server,
    private readonly node: { host: string; port: number },
  ) {
    server.on('connection', (client: Socket) => this.forward(client));
  }

  static async start(host: string, port: number): Promise<CqlProxy> {
    const server = createServer({ allowHalfOpen: true, noDelay: true });
    const proxy = new CqlProxy(server, { host, port });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return proxy;
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  get connections(): number {
    return this.sockets.size / 2;
  }

  /** Makes new statements wait, as during a long garbage collection of the node. */
  pause(durationMs: number): void {
    this.freeAt = Math.max(this.freeAt, performance.now()) + durationMs;
  }

  /** Closes all connections. New ones are accepted. */
  cut(): void {
    for (const socket of this.sockets) socket.destroy();
  }

  /** Closes all connections, and refuses new ones during an action, as the host of a stopped node does. */
  async refuseDuring(action: () => Promise<unknown>): Promise<void> {
    const { port } = this;
    await this.stop();
    try {
      await action();
    } finally {
      await once(this.server.listen(port, '127.0.0.1'), 'listening');
    }
  }

  async stop(): Promise<void> {
    this.server.close();
    this.cut();
    await once(this.server, 'close');
  }

  private forward(client: Socket): void {
    const node = connect({ ...this.node, noDelay: true });
    const preparing = new Map<number, string>();
    const requests = new FrameSplitter((frame) => {
      const execution = this.readRequest(frame, preparing);
      if (!execution) return void node.write(frame);
      this.executions.push(execution);
      this.enqueue(() => {
        if (node.destroyed) return;
        node.write(frame);
        this.onForwarded?.(execution);
      });
    });
    const answers = new FrameSplitter((frame) => this.readAnswer(frame, preparing));
    client.on('data', (chunk: Buffer) => requests.read(chunk));
    node.on('data', (chunk: Buffer) => {
      answers.read(chunk);
      if (this.delayMs === 0) client.write(chunk);
      else setTimeout(() => client.write(chunk), this.delayMs).unref();
    });
    client.on('end', () => {
      if (this.delayMs === 0) client.end();
    });
    for (const [socket, other] of [
      [client, node],
      [node, client],
    ] as const) {
      this.sockets.add(socket);
      socket.on('error', () => other.destroy());
      socket.on('close', () => this.sockets.delete(socket) && other.destroy());
    }
  }

  private enqueue(send: () => void): void {
    const now = performance.now();
    const waitMs = Math.max(this.freeAt - now, 0);
    this.freeAt = now + waitMs + 1_000 / this.executionsPerSecond;
    if (waitMs === 0 && this.waiting.length === 0) return send();
    this.waiting.push(send);
    // Timers of different lengths can fire out of order, so each one takes the oldest frame.
    setTimeout(() => this.waiting.shift()!(), waitMs).unref();
  }

  private readRequest(frame: Buffer, preparing: Map<number, string>): Execution | undefined {
    const body = new Reader(frame);
    const opcode = frame.readUInt8(4);
    if (opcode === OPCODE.prepare) preparing.set(frame.readInt16BE(2), String(body.bytes(body.int32())));
    if (opcode !== OPCODE.execute) return undefined;
    return readExecution(body, (id) => this.statements.get(id.toString('hex')) ?? '');
  }

  private readAnswer(frame: Buffer, preparing: Map<number, string>): void {
    const cql = preparing.get(frame.readInt16BE(2));
    const body = new Reader(frame);
    if (cql === undefined || frame.readUInt8(4) !== OPCODE.result || body.int32() !== RESULT_PREPARED) return;
    preparing.delete(frame.readInt16BE(2));
    this.statements.set(body.bytes(body.uint16()).toString('hex'), cql);
  }
}
