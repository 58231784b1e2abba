import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { isIPv6 } from 'node:net';
import { hostname } from 'node:os';
import { parseSyslogAddress } from '../config/addresses.js';
import type { SyslogSettings } from '../config/settings.js';

/** Severity codes of RFC 5424 section 6.2.1, by the level of pino. */
const SEVERITIES: Record<number, number> = { 60: 2, 50: 3, 40: 4, 30: 6, 20: 7, 10: 7 };
/** Maximum size of the messages that wait for a slow network. Further ones are dropped. */
const MAX_WAITING_BYTES = 1024 * 1024;

/**
 * Sends each log line to a syslog daemon in a datagram (RFC 5426). The daemon adds TLS and a queue if it
 * forwards the lines. pino-socket does not fit: it stops for good after a refused datagram, and queues
 * without a limit for TCP.
 */
export class SyslogOutput {
  /** Number of lines that are known to be lost. */
  dropped = 0;
  private readonly daemon: { host: string; port: number };
  private readonly facility: number;
  /**
   * The header fields HOSTNAME, APP-NAME, PROCID and MSGID, and empty structured data (RFC 5424 section 6).
   */
  private readonly origin: string;
  private socket: Promise<Socket> | undefined;

  constructor(
    { address, facility = 'daemon' }: SyslogSettings,
    serviceName: string,
    private readonly onError: (error: NodeJS.ErrnoException) => void,
  ) {
    this.daemon = parseSyslogAddress(address)!;
    this.facility = { user: 1, daemon: 3 }[facility] ?? 16 + Number(facility.at(-1));
    this.origin = `${toAscii(hostname(), 255)} ${toAscii(serviceName, 48)} ${process.pid} - -`;
  }

  /**
   * Sends a line without waiting. A failure is counted in `dropped` and passed to `onError`.
   *
   * @param level the numeric level of pino, from 10 (trace) to 60 (fatal)
   */
  write(line: string, level: number): void {
    const priority = this.facility * 8 + SEVERITIES[level]!;
    const message = `<${priority}>1 ${new Date().toISOString()} ${this.origin} ${line.trimEnd()}`;
    this.send(message).catch((error: Error) => this.drop(error));
  }

  /** Resolves when the socket has been given all lines. */
  async end(): Promise<void> {
    await Promise.allSettled([this.socket]);
  }

  private async send(message: string): Promise<void> {
    const socket = await (this.socket ??= this.connect());
    if (socket.getSendQueueSize() > MAX_WAITING_BYTES) throw new Error('the network is too slow');
    socket.send(message, (error: NodeJS.ErrnoException | null) => {
      // The kernel reports the refusal of the previous datagram instead of sending this one, so both are
      // lost.
      if (error) this.drop(error, error.code === 'ECONNREFUSED' ? 2 : 1);
    });
  }

  /**
   * Creates a connected UDP socket, because only a connected one reports refused datagrams. Connecting fails
   * while there is no route to the daemon, and is tried again for the next log line.
   */
  private async connect(): Promise<Socket> {
    const { host, port } = this.daemon;
    const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4').unref();
    socket.connect(port, host);
    await once(socket, 'connect').catch((error: Error) => {
      socket.close();
      this.socket = undefined;
      throw error;
    });
    return socket.on('error', (error) => this.drop(error));
  }

  private drop(error: Error, lines = 1): void {
    this.dropped += lines;
    this.onError(error);
  }
}

/** Replaces characters other than the PRINTUSASCII of RFC 5424 section 6. */
function toAscii(text: string, maxLength: number): string {
  return text.replace(/[^\x21-\x7e]/g, '_').slice(0, maxLength) || '-';
}
