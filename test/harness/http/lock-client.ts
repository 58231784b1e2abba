import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Service } from '../service/service.js';

type Headers = Record<string, string>;

export interface Answer {
  status: number;
  headers: Headers;
  body: string;
  /** The last part of the type of a problem. */
  problem?: string;
}

/** Sends one request for a key. `action` is `/lock` or `/unlock`. */
export async function send(
  kask: Service,
  key: string,
  { action = '', ...request }: RequestInit & { action?: string } = {},
): Promise<Answer> {
  const response = await fetch(kask.url(key) + action, request);
  const [headers, body] = [Object.fromEntries(response.headers), await response.text()];
  const problem = response.ok ? undefined : /errors\/(\w+)/.exec(body)?.[1];
  return { status: response.status, headers, body, problem };
}

/** One use of a lock, with a token of its own. Each method takes the process that gets its request. */
export class LockClient {
  readonly token = randomUUID();

  constructor(readonly key: string) {}

  /** Asks once. */
  ask(kask: Service, headers: Headers = {}, signal?: AbortSignal): Promise<Answer> {
    return this.send(kask, { method: 'POST', action: '/lock', headers, signal });
  }

  /** Asks until the answer is not 423, as a client should. */
  async lock(kask: Service, headers: Headers = {}, signal?: AbortSignal): Promise<Answer> {
    for (;;) {
      const answer = await this.ask(kask, headers, signal);
      if (answer.status !== 423) return answer;
      await sleep(1_000 * Number(answer.headers['retry-after'] ?? 0));
    }
  }

  put(kask: Service, body: string, headers: Headers = {}): Promise<Answer> {
    return this.send(kask, { method: 'PUT', body, headers });
  }

  unlock(kask: Service): Promise<Answer> {
    return this.send(kask, { method: 'POST', action: '/unlock' });
  }

  send(kask: Service, request: RequestInit & { action?: string; headers?: Headers }): Promise<Answer> {
    return send(kask, this.key, { ...request, headers: { 'Kask-Lock': this.token, ...request.headers } });
  }
}

/**
 * Adds 1 to the number in a session, under its lock. The lock goes through one process, and the write through
 * the other. Resolves with the status of the write, or that of a failed request for the lock.
 */
export async function increment(
  key: string,
  [locker, writer = locker]: [Service, Service?],
): Promise<number> {
  const client = new LockClient(key);
  const { status, body } = await client.lock(locker);
  return status > 204 ? status : (await client.put(writer, String(Number(body) + 1))).status;
}
