import type { Socket } from 'node:net';
import { setImmediate as afterReads, setTimeout as sleep } from 'node:timers/promises';
import { errors, types } from 'cassandra-driver';
import { ConnectionLost } from './errors.js';
import { FrameReader } from './frame-reader.js';
import { FrameWriter } from './frame-writer.js';
import { type Frame, longBytes, OPCODE, ProtocolViolation, readPrepared, readResult } from './protocol.js';
import type { CqlRequest, Statement } from './statement.js';
import { Expiring, type TimerWheel } from './timer-wheel.js';

/** The protocol allows over 32,000. */
const MAX_IN_FLIGHT = 2048;
/**
 * More overdue answers than this end the connection. Each occupies a stream. After an error on stream 0, the answer never comes.
 * The limit is high for a node that still answers, because an overloaded node needs many seconds to accept a new connection.
 */
const MAX_OVERDUE = { silent: 64, answering: MAX_IN_FLIGHT / 2 };
/** The connection counts as busy while the node leaves more bytes than this unread. */
const MAX_UNSENT_BYTES = 8 * 1024 * 1024;
const UNPREPARED: number = types.responseErrorCodes.unprepared;
/** In the bundle, each use of `errors` calls a getter. */
const { ResponseError } = errors;

export interface ConnectionOptions {
  /** All statements that requests use. They are prepared when the connection opens. */
  statements: readonly Statement[];
  /** For opening a connection, and for preparing a statement. */
  connectTimeoutMs: number;
  /** The interval of heartbeats, and their timeout. A node is silent after this time without data. */
  heartbeatMs: number;
  wheel: TimerWheel;
}

/** A request that is sent to one node. Either `answered` or `failed` is called, once. */
export interface Attempt {
  readonly request: CqlRequest;
  /** A time of `performance.now()`, in milliseconds. */
  readonly deadline: number;
  /** Set by the connection when it has prepared the statement again for this attempt. */
  isRepeated?: boolean;
  answered(row: unknown): void;
  failed(error: Error): void;
  nodeDeprioritized?(): void;
}

export interface ControlOptions<T> {
  /** A time of `performance.now()`, in milliseconds. */
  deadline: number;
  /** Reads the answer. An exception ends the connection. */
  read(this: void, frame: Frame): T;
}

/** A message that sets up or tests the connection. */
interface ControlMessage {
  readonly request?: undefined;
  read(frame: Frame): unknown;
  answered(answer: unknown): void;
  failed(error: Error): void;
  nodeDeprioritized?: undefined;
}

/** A stream id of the protocol. It is reused only after its answer has arrived, however late. */
class Stream extends Expiring {
  isTaken = false;
  /** Undefined if the stream is free, or its answer is overdue. */
  receiver: Attempt | ControlMessage | undefined = undefined;

  constructor(
    readonly id: number,
    private readonly onExpiry: (stream: Stream) => void,
  ) {
    super();
  }

  override expire(): void {
    this.onExpiry(this);
  }
}

/** Requests and answers on one socket to a node. A violation of the protocol ends the connection. */
export class Connection {
  /** Called once, when the connection has ended. */
  onEnd: ((error: ConnectionLost) => void) | undefined;
  /** Why the connection has ended. */
  error: ConnectionLost | undefined;
  private readonly reader = new FrameReader((frame) => this.receiveFrame(frame));
  private readonly writer: FrameWriter;
  /** Their ids begin with 1: if a request has waited too long, Cassandra reports it on stream 0, whatever its stream was. */
  private readonly streams: Stream[] = [];
  private readonly freeStreams: Stream[] = [];
  private overdue = 0;
  private readonly prepared = new Map<Statement, Buffer>();
  private readonly preparing = new Map<Statement, Promise<void>>();
  private heartbeat: NodeJS.Timeout | undefined;
  private receivedAt = performance.now();

  /** `address` is `host:port`. */
  constructor(
    private readonly socket: Socket,
    private readonly address: string,
    private readonly options: ConnectionOptions,
  ) {
    this.writer = new FrameWriter(socket);
    socket.on('error', (error) => this.close(error));
    socket.on('close', () => this.close(new ConnectionLost('the node closed the connection')));
  }

  /** Requests that wait for an answer. */
  get inFlight(): number {
    return this.streams.length - this.freeStreams.length - this.overdue;
  }

  /** Called after the handshake. Prepares the statements now, so that the first requests need not wait for it. */
  start(): void {
    this.heartbeat = setInterval(() => void this.test(), this.options.heartbeatMs).unref();
    for (const statement of this.options.statements) this.prepare(statement).catch(() => undefined);
  }

  execute(attempt: Attempt): void {
    if (this.error) return attempt.failed(this.error);
    const prepared = this.prepared.get(attempt.request.statement);
    if (!prepared) return void this.prepareAndExecute(attempt);
    const stream = this.takeStream(attempt, attempt.deadline);
    if (!stream) return attempt.failed(this.busy());
    this.writer.execute(stream.id, prepared, attempt.request);
    // On an idle connection, a second request rarely follows in the same turn, and waiting for it costs CPU time.
    if (this.inFlight === 1) this.writer.flush();
    else this.writer.flushLater();
  }

  /** Sends a control message. Rejects with the error that the node answers. */
  send<T>(opcode: number, body: Buffer, { deadline, read }: ControlOptions<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.error) return reject(this.error);
      // Without this, a node that answers each AUTH_RESPONSE with a further challenge would never be given up.
      if (performance.now() > deadline) return reject(this.timeout());
      const answered = (answer: unknown): void => resolve(answer as T);
      const stream = this.takeStream({ read, answered, failed: reject }, deadline);
      if (!stream) return reject(this.busy());
      this.writer.message(stream.id, opcode, body);
      // Flushes at once, because the timeout also runs while the process is paused.
      this.writer.flush();
    });
  }

  /** The chunk may be overwritten afterwards. */
  receive(chunk: Buffer): void {
    if (this.error) return;
    this.receivedAt = performance.now();
    try {
      this.reader.read(chunk);
    } catch (error) {
      this.close(error as Error);
    }
  }

  /** Also sends the requests in flight to another node. Answers of this node still count. */
  deprioritize(): void {
    for (const { receiver } of this.streams) receiver?.nodeDeprioritized?.();
  }

  /** Fails the requests in flight. */
  close(reason: Error = new ConnectionLost('the connection was closed')): void {
    if (this.error) return;
    this.error =
      reason instanceof ConnectionLost ? reason : new ConnectionLost(reason.message, { cause: reason });
    clearInterval(this.heartbeat);
    this.overdue = 0;
    this.socket.destroy();
    for (const stream of this.streams) {
      const { receiver } = stream;
      if (stream.isTaken) this.release(stream);
      receiver?.failed(this.error);
    }
    this.onEnd?.(this.error);
  }

  private async prepareAndExecute(attempt: Attempt): Promise<void> {
    const timeout = sleep(Math.max(attempt.deadline - performance.now(), 0), undefined, { ref: false });
    try {
      await Promise.race([
        this.prepare(attempt.request.statement),
        timeout.then(() => Promise.reject(this.timeout())),
      ]);
    } catch (error) {
      return attempt.failed(error as Error);
    }
    this.execute(attempt);
  }

  /** Requests that need the same statement at the same time share one PREPARE. */
  private prepare(statement: Statement): Promise<void> {
    let preparing = this.preparing.get(statement);
    if (!preparing) {
      preparing = this.sendPrepare(statement).finally(() => this.preparing.delete(statement));
      this.preparing.set(statement, preparing);
    }
    return preparing;
  }

  private async sendPrepare(statement: Statement): Promise<void> {
    const { cql, consistency } = statement;
    const deadline = performance.now() + this.options.connectTimeoutMs;
    const read = (frame: Frame): Buffer => readPrepared(frame, consistency);
    try {
      this.prepared.set(statement, await this.send(OPCODE.prepare, longBytes(cql), { deadline, read }));
    } catch (error) {
      // The requests that wait for the statement may have time left: ConnectionLost makes them try another node.
      if (!(error instanceof errors.OperationTimedOutError)) throw error;
      throw new ConnectionLost('the statement was not prepared in time', { cause: error });
    }
  }

  private receiveFrame(frame: Frame): void {
    if (frame.stream <= 0) return; // an event, or the error of an unknown request
    const stream = this.streams[frame.stream - 1];
    // The answer might contain the session of another user.
    if (!stream?.isTaken) throw new ProtocolViolation('an answer to a request that was not sent');
    const { receiver } = stream;
    if (!receiver) this.overdue--;
    const answer = receiver && this.read(frame, receiver);
    this.release(stream);
    if (answer instanceof ResponseError) this.refused(receiver as Attempt, answer);
    else receiver?.answered(answer);
  }

  private read(frame: Frame, receiver: Attempt | ControlMessage): unknown {
    if (frame.opcode === OPCODE.error) return new ResponseError(frame.readInt(), frame.string());
    if (!receiver.request) return receiver.read(frame);
    return readResult(frame, receiver.request.statement);
  }

  /** A node keeps prepared statements in a cache, so it may forget them. */
  private refused(attempt: Attempt, error: errors.ResponseError): void {
    if (error.code !== UNPREPARED || attempt.isRepeated) return attempt.failed(error);
    attempt.isRepeated = true;
    this.prepared.delete(attempt.request.statement);
    this.execute(attempt);
  }

  private takeStream(receiver: Attempt | ControlMessage, deadline: number): Stream | undefined {
    if (this.socket.writableLength > MAX_UNSENT_BYTES) return undefined;
    const stream = this.freeStreams.pop() ?? this.addStream();
    if (!stream) return undefined;
    stream.isTaken = true;
    stream.receiver = receiver;
    this.options.wheel.add(stream, deadline);
    return stream;
  }

  private addStream(): Stream | undefined {
    if (this.streams.length === MAX_IN_FLIGHT) return undefined;
    const stream = new Stream(this.streams.length + 1, (late) => this.expire(late));
    this.streams.push(stream);
    return stream;
  }

  private release(stream: Stream): void {
    this.options.wheel.remove(stream);
    stream.isTaken = false;
    stream.receiver = undefined;
    this.freeStreams.push(stream);
  }

  private expire(stream: Stream): void {
    const { receiver } = stream;
    stream.receiver = undefined;
    receiver?.failed(this.timeout());
    const max = this.isSilentAt(stream.dueAt) ? MAX_OVERDUE.silent : MAX_OVERDUE.answering;
    if (++this.overdue > max)
      this.close(new ConnectionLost(`${this.address} left ${max} requests without an answer`));
  }

  /** The socket must have been read since `time`. Otherwise a pause of the process counts as silence of the node. */
  private isSilentAt(time: number): boolean {
    return time - this.receivedAt > this.options.heartbeatMs;
  }

  /** TCP alone notices the death of a node only after many minutes. */
  private async test(): Promise<void> {
    const startedAt = performance.now();
    // After a pause of the process, timers run before the answers that have arrived are read.
    await afterReads();
    const deadline = performance.now() + this.options.heartbeatMs;
    await this.send(OPCODE.options, Buffer.alloc(0), { deadline, read: () => undefined }).catch(() => {
      // An error that the node answers shows that it lives.
      if (this.isSilentAt(startedAt)) this.close(new ConnectionLost(`${this.address} is silent`));
    });
  }

  private busy(): Error {
    return new errors.BusyConnectionError(this.address, MAX_IN_FLIGHT, 1);
  }

  private timeout(): Error {
    return new errors.OperationTimedOutError(`${this.address} did not answer in time`, this.address);
  }
}
