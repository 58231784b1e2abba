import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { RecordSplitter } from './record-splitter.js';

type Callback = (error?: Error | null) => void;

export interface HandshakeObserver {
  /**
   * Called before OpenSSL gets further bytes of the handshake. Returns false to withhold them.
   *
   * @param dataRecords the number of records of application data so far
   */
  beforeRead(contentBytes: number, dataRecords: number): boolean;
  /** Called when OpenSSL has read these bytes. Returns false if it must get no more. */
  afterRead(): boolean;
  /** Called if the transport is destroyed during the handshake, while the TLS socket is still open. */
  beforeClose(): void;
}

/**
 * The stream between a TCP socket and its TLS socket. Without it, Node.js would give OpenSSL the bytes of a
 * handshake before Kask can count them (ADR 0037).
 */
export class TlsTransport extends Duplex {
  private readonly records = new RecordSplitter();

  constructor(
    private readonly tcp: Socket,
    private observer: HandshakeObserver | undefined,
  ) {
    super();
    this.on('pause', () => tcp.pause()).on('resume', () => tcp.resume());
    // The HTTP server ends its side, after the rest of its response.
    tcp.allowHalfOpen = true;
    tcp.on('data', (bytes: Buffer) => this.receive(bytes));
    tcp.on('end', () => (this.observer ? this.destroy() : this.push(null)));
    // A failed read or write closes the TCP socket, and so this stream.
    tcp.on('error', () => undefined).on('close', () => this.destroy());
  }

  /** From now on, passes on all bytes without a call of the observer. */
  endHandshake(): void {
    this.observer = undefined;
  }

  override _read(): void {}

  override _writev(chunks: { chunk: Buffer }[], callback: Callback): void {
    const last = chunks.at(-1);
    this.tcp.cork();
    for (const each of chunks) this.tcp.write(each.chunk, each === last ? () => callback() : undefined);
    this.tcp.uncork();
  }

  override _final(callback: Callback): void {
    this.tcp.end(() => callback());
  }

  override _destroy(error: Error | null, callback: Callback): void {
    this.observer?.beforeClose();
    this.tcp.destroy();
    callback(error);
  }

  /**
   * Passes on each record that may be a request by itself. So a request behind a handshake is not counted,
   * and is not decrypted if the handshake has failed.
   */
  private receive(bytes: Buffer): void {
    for (let observer = this.observer; observer && bytes.length > 0; observer = this.observer) {
      const { length, contentBytes } = this.records.next(bytes);
      if (!observer.beforeRead(contentBytes, this.records.dataRecords)) return;
      this.push(bytes.subarray(0, length));
      if (!observer.afterRead()) return;
      bytes = bytes.subarray(length);
    }
    if (bytes.length > 0) this.push(bytes);
  }
}
