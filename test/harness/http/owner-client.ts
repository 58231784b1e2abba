import { randomUUID } from 'node:crypto';
import type { Service } from '../service/service.js';
import { type Answer, send } from './lock-client.js';

type Headers = Record<string, string>;

/** One user of one application. Each method takes the process that gets its request. */
export class OwnerClient {
  constructor(
    readonly owner: string = randomUUID(),
    readonly prefix = 'shop:',
    private readonly more: Headers = {},
  ) {}

  get headers(): Headers {
    const [owner, prefix] = [encodeURIComponent(this.owner), encodeURIComponent(this.prefix)];
    return { 'Kask-Owner': owner, 'Kask-Prefix': prefix, 'Kask-Final': 'true', ...this.more };
  }

  newKey(): string {
    return this.prefix + randomUUID();
  }

  /** Stores a session, and resolves with its key. Rejects unless the write is confirmed. */
  async logIn(kask: Service, key = this.newKey(), headers: Headers = {}): Promise<string> {
    expect(await this.put(kask, key, headers)).toMatchObject({ status: 201 });
    return key;
  }

  put(kask: Service, key: string, headers: Headers = {}): Promise<Answer> {
    return send(kask, key, { method: 'PUT', body: 'session', headers: { ...this.headers, ...headers } });
  }

  renew(kask: Service, key: string, headers: Headers = {}): Promise<Answer> {
    return send(kask, key, { method: 'PATCH', headers: { ...this.headers, ...headers } });
  }

  list(kask: Service): Promise<Answer> {
    return send(kask, `${this.prefix}*`, { method: 'POST', action: '/list', headers: this.headers });
  }

  /** Resolves with the listed keys, sorted. */
  async keys(kask: Service): Promise<string[]> {
    const answer = await this.list(kask);
    expect(answer).toMatchObject({ status: 200 });
    const { sessions } = JSON.parse(answer.body) as { sessions: { key: string }[] };
    return sessions.map(({ key }) => key).sort();
  }

  end(kask: Service, except: string[] = []): Promise<Answer> {
    const headers = { ...this.headers, 'Kask-Except': except.map(encodeURIComponent).join(', ') };
    return send(kask, `${this.prefix}*`, { method: 'POST', action: '/end', headers });
  }
}

/** Resolves with the keys that have a session. Rejects if a read fails. */
export async function findLive(kask: Service, keys: readonly string[]): Promise<string[]> {
  const live = [];
  for (const key of keys) {
    const { status } = await send(kask, key);
    expect([200, 404]).toContain(status);
    if (status === 200) live.push(key);
  }
  return live;
}
