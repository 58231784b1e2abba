import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { parseSyslogAddress, type SyslogAddress } from '../config/addresses.js';
import type { SyslogSettings } from '../config/settings.js';
import { connectToSyslog, type SyslogConnection } from './syslog-connection.js';

/** Maximum size of the messages that wait while the server is slow or away. Further ones are dropped. */
const MAX_WAITING_BYTES = 1024 * 1024;
/** Size of the messages that are sent at once. They are sent again if the connection breaks. */
const BATCH_BYTES = 64 * 1024;
/** Largest payload of a datagram (RFC 5426 section 3.2). */
const MAX_DATAGRAM_BYTES = 65_507;
const MIN_RETRY_MS = 200;
const MAX_RETRY_MS = 30_000;
/** How long a connection must last before syslog counts as available. */
const STABLE_MS = 5_000;
/** How long the process waits at its end for messages to be sent. */
const END_TIMEOUT_MS = 500;

/** Severity codes of RFC 5424 section 6.2.1, with the lowest level of pino for each. */
const SEVERITIES = [
  { level: 60, code: 2 },
  { level: 50, code: 3 },
  { level: 40, code: 4 },
  { level: 30, code: 6 },
  { level: 0, code: 7 },
];

/** Sends log lines to a syslog server (RFC 5424), without delaying the service or standard output. */
export class SyslogOutput {
  dropped = 0;
  /** Receives a line when syslog becomes unavailable, and when it is available again. */
  logger: Logger | undefined;
  private readonly address: SyslogAddress;
  private readonly ca: string | undefined;
  private readonly facility: number;
  private readonly origin: string;
  private connection: SyslogConnection | undefined;
  private isOpen = false;
  private waiting: Buffer[] = [];
  private sending: Buffer[] = [];
  /** Size of all messages in `waiting` and `sending`. */
  private bytes = 0;
  private retryMs = MIN_RETRY_MS;
  private isUnavailable = false;
  private onEnd: (() => void) | undefined;

  constructor(
    private readonly settings: SyslogSettings,
    serviceName: string,
  ) {
    const { address, ca, facility = 'daemon' } = settings;
    this.address = parseSyslogAddress(address)!;
    this.ca = ca && readFileSync(ca, 'utf8');
    this.facility = { user: 1, daemon: 3 }[facility] ?? 16 + Number(facility.at(-1));
    this.origin = `${toAscii(hostname(), 255)} ${toAscii(serviceName, 48)} ${process.pid} - -`;
    this.connect();
  }

  /** @param level the level of the line, as a number of pino */
  write(line: string, level: number): void {
    const priority = this.facility * 8 + SEVERITIES.find((severity) => level >= severity.level)!.code;
    const header = `<${priority}>1 ${new Date().toISOString()} ${this.origin}`;
    const message = Buffer.from(`${header} ${line.trimEnd()}`);
    const isTooLarge = this.address.transport === 'udp' && message.length > MAX_DATAGRAM_BYTES;
    if (isTooLarge || this.bytes + message.length > MAX_WAITING_BYTES) return void this.dropped++;
    this.bytes += message.length;
    this.waiting.push(message);
    this.send();
  }

  /** Closes the connection after the last message, or after half a second. */
  async end(): Promise<void> {
    if (!this.connection) return;
    const ended = new Promise<void>((resolve) => (this.onEnd = resolve));
    if (this.bytes === 0) this.connection.close();
    await Promise.race([ended, sleep(END_TIMEOUT_MS)]);
  }

  private connect(): void {
    let timer: NodeJS.Timeout | undefined;
    this.connection = connectToSyslog(this.address, this.ca, {
      onOpen: () => {
        this.isOpen = true;
        timer = setTimeout(() => this.reportAvailable(), STABLE_MS).unref();
        this.send();
      },
      onClose: (error) => {
        clearTimeout(timer);
        this.reconnect(error);
      },
    });
  }

  private send(): void {
    if (!this.isOpen || this.sending.length > 0 || this.waiting.length === 0) return;
    let bytes = 0;
    const end = this.waiting.findIndex((message) => (bytes += message.length) > BATCH_BYTES);
    this.sending = this.waiting.splice(0, end < 0 ? Infinity : Math.max(1, end));
    this.connection?.send(this.sending, () => {
      for (const { length } of this.sending) this.bytes -= length;
      this.sending = [];
      if (this.bytes === 0 && this.onEnd) this.connection?.close();
      this.send();
    });
  }

  private reconnect(error: Error | undefined): void {
    this.connection = undefined;
    this.isOpen = false;
    // The messages that were being sent are sent again, although some may have arrived: duplicates are better than gaps.
    this.waiting.unshift(...this.sending);
    this.sending = [];
    if (this.onEnd) return this.onEnd();
    // The random part keeps many processes from reconnecting at the same time.
    setTimeout(() => this.connect(), this.retryMs * (0.5 + Math.random() / 2)).unref();
    this.retryMs = Math.min(this.retryMs * 2, MAX_RETRY_MS);
    if (this.isUnavailable) return;
    this.isUnavailable = true;
    const reason = (error as NodeJS.ErrnoException)?.code ?? error?.message ?? 'connection closed';
    this.logger?.warn({ msg: 'syslog unavailable', address: this.settings.address, reason });
  }

  private reportAvailable(): void {
    this.retryMs = MIN_RETRY_MS;
    if (this.isUnavailable) this.logger?.info({ msg: 'syslog available again', dropped: this.dropped });
    this.isUnavailable = false;
  }
}

/** Replaces characters other than the PRINTUSASCII of RFC 5424 section 6. */
function toAscii(text: string, maxLength: number): string {
  return text.replace(/[^\x21-\x7e]/g, '_').slice(0, maxLength) || '-';
}
