import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';

const PORTS_PER_WORKER = 200;
/**
 * The kernel assigns ports from this one on. Any program can get such a port while no server listens on it.
 */
const FIRST_EPHEMERAL_PORT = 32_768;
const FIRST_PORT = 12_000 + (Number(process.env.JEST_WORKER_ID ?? 0) % 100) * PORTS_PER_WORKER;
let next = randomInt(PORTS_PER_WORKER);

/**
 * Returns a free port on 127.0.0.1, for a server that cannot choose one itself, starts late or is restarted.
 */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = FIRST_PORT + (next++ % PORTS_PER_WORKER);
    const server = createServer().listen(port, '127.0.0.1');
    try {
      await once(server, 'listening');
      await once(server.close(), 'close');
      return port;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error;
    }
  }
}

export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) ports.push(await freePort());
  return ports;
}

/**
 * Throws for a port that the kernel assigns. A test that listens on such a port again would fail only now and
 * then.
 */
export function refuseEphemeralPort(port: number): void {
  if (port >= FIRST_EPHEMERAL_PORT)
    throw new Error(`The kernel can give the port ${port} to another program. Use freePort().`);
}
