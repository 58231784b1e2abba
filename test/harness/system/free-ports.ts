import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';

const PORTS_PER_WORKER = 200;
/** The kernel assigns ports from 32,768 on. It could assign such a port to another suite before the program listens. */
const FIRST_PORT = 12_000 + (Number(process.env.JEST_WORKER_ID ?? 0) % 100) * PORTS_PER_WORKER;
let next = randomInt(PORTS_PER_WORKER);

/** Returns free ports on 127.0.0.1, for programs that cannot choose one themselves. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = FIRST_PORT + (next++ % PORTS_PER_WORKER);
    const server = createServer().listen(port, '127.0.0.1');
    try {
      await once(server, 'listening');
      await once(server.close(), 'close');
      ports.push(port);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error;
    }
  }
  return ports;
}
