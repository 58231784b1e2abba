import { createClient, ErrorReply, RESP_TYPES, SocketClosedUnexpectedlyError } from '@redis/client';

const TIMEOUT_MS = 10_000;

export type Reply = string | number | Buffer | null | Reply[];

export interface RedisCredentials {
  password?: string;
  /** Contents of PEM files. Without `ca`, the certificate authorities of Node.js are trusted. */
  ca?: string;
  cert?: string;
  key?: string;
}

/** Redis refused a command, or the connection failed. The message contains no session key. */
export class RedisError extends Error {
  override readonly name = 'RedisError';

  /** @param code of a refused command, such as `WRONGTYPE` */
  constructor(
    message: string,
    readonly code?: string,
  ) {
    super(message);
  }
}

/** A connection to one Redis. It is not opened again after a failure: a restart of Redis invalidates the cursor of a scan. */
export class Redis {
  private waiting = 0;
  private timer: NodeJS.Timeout | undefined;
  /** Why the connection ended. The client rejects later commands without that reason. */
  private failure: unknown;

  private constructor(private readonly client: ReturnType<typeof clientOf>) {
    client.on('error', (error: unknown) => (this.failure ??= error));
  }

  /** @param address `redis://[user@]host[:port][/database]`, the same with `rediss`, or `unix:/path` */
  static async open(address: URL, credentials: RedisCredentials = {}): Promise<Redis> {
    const redis = new Redis(clientOf(address, credentials));
    await redis.waitFor(redis.client.connect());
    return redis;
  }

  /** Rejects with a RedisError. */
  send(...words: (string | Buffer)[]): Promise<Reply> {
    return this.waitFor(this.client.sendCommand<Reply>(words));
  }

  close(): void {
    if (this.client.isOpen) this.client.destroy();
  }

  /** Closes the connection if no waiting command gets a reply in time. The client's `socketTimeout` would also close an idle one. */
  private async waitFor<T>(reply: Promise<T>): Promise<T> {
    if (this.waiting++ === 0) this.timer = setTimeout(() => this.timeOut(), TIMEOUT_MS);
    try {
      return await reply;
    } catch (error) {
      throw toRedisError(this.failure ?? error);
    } finally {
      if (--this.waiting === 0) clearTimeout(this.timer);
      else this.timer?.refresh();
    }
  }

  private timeOut(): void {
    this.failure ??= new Error(`no answer within ${TIMEOUT_MS / 1000} s`);
    this.close();
  }
}

function clientOf(address: URL, { password, ...tls }: RedisCredentials) {
  const { protocol, username, pathname } = address;
  return createClient({
    // Version 3 of the protocol needs Redis 6.
    RESP: 2,
    disableClientInfo: true,
    ...(password !== undefined && { password, username: decodeURIComponent(username) || undefined }),
    database: protocol === 'unix:' ? 0 : Number(pathname.slice(1)),
    socket: { ...socketOf(address, tls), connectTimeout: TIMEOUT_MS, reconnectStrategy: false },
    // Names and values are bytes. A command may wait for large replies to earlier ones, so it has no timeout of its own.
    commandOptions: { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer }, timeout: undefined },
  });
}

function socketOf({ protocol, hostname, port, pathname }: URL, tls: Omit<RedisCredentials, 'password'>) {
  if (protocol === 'unix:') return { path: decodeURIComponent(pathname), tls: false as const };
  const address = { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port) || undefined };
  return protocol === 'rediss:' ? { ...address, ...tls, tls: true as const } : address;
}

function toRedisError(error: unknown): RedisError {
  const { message, code } = error as NodeJS.ErrnoException;
  // The rest of the message may quote the command, which contains a session key or the password.
  if (error instanceof ErrorReply)
    return new RedisError(message.split(/, with args|\. /)[0] as string, message.split(' ')[0]);
  if (error instanceof SocketClosedUnexpectedlyError)
    return new RedisError('the server closed the connection');
  if (message.startsWith('Unknown RESP type'))
    return new RedisError('the server does not speak the Redis protocol');
  // The message is empty if several addresses of a host were tried.
  return new RedisError(message || String(code));
}
