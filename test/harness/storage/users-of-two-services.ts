import { randomUUID } from 'node:crypto';
import type request from 'supertest';
import { SessionModel } from './session-model.js';

export type Service = ReturnType<typeof request>;
/** The services before and after a restart. */
export type Pair = readonly [Service, Service];

/** Users of two services at once. No request may fail, and a SessionModel checks each read. */
export class Users {
  /** By path. */
  private readonly sessions = new Map<string, SessionModel<string>>();
  private readonly id = randomUUID();
  private steps = 0;

  /** @param kinds the beginnings of the paths of sessions */
  constructor(private readonly kinds: readonly string[]) {}

  /**
   * Checks the sessions of all earlier steps. Then each service writes, renews and deletes sessions of each
   * kind.
   */
  async use(step: string, [one, two]: Pair): Promise<void> {
    for (const path of this.sessions.keys()) await this.check(step, [one, two], path);
    for (const kind of this.kinds)
      await Promise.all([
        this.visit(step, [one, two], `${kind}${this.id}:a`),
        this.visit(step, [two, one], `${kind}${this.id}:b`),
      ]);
    this.steps++;
  }

  /** Gives all sessions a new TTL. Users that have never been active renew theirs; the others write. */
  async stayLoggedIn(service: Service, ttlSeconds: number): Promise<void> {
    for (const [path, { value }] of this.sessions) {
      if (value === undefined) continue;
      const sent = path.endsWith(':idle') ? service.patch(path) : service.put(path).send(value);
      await sent.set('Kask-TTL', String(ttlSeconds)).expect(path.endsWith(':idle') ? 204 : 201);
    }
  }

  /** Returns the kinds of which a service finds any session. */
  async kindsFoundBy(service: Service): Promise<string[]> {
    const found: string[] = [];
    for (const path of this.sessions.keys()) if ((await service.get(path)).status !== 404) found.push(path);
    return this.kinds.filter((kind) => found.some((path) => path.startsWith(kind)));
  }

  private async visit(step: string, pair: Pair, user: string): Promise<void> {
    const [one, two] = pair;
    const change = async (service: Service, path: string, value?: string): Promise<void> => {
      await (value ? service.post(path).send(value).expect(201) : service.delete(path).expect(204));
      if (!this.sessions.has(path)) this.sessions.set(path, new SessionModel());
      this.sessions.get(path)!.set(value);
      await this.check(step, pair, path);
    };
    if (this.steps === 0) await change(one, `${user}:idle`, 'idle');
    else await change(two, `${user}:${this.steps - 1}`);
    await change(one, `${user}:${this.steps}`, 'logs out in the next step');
    await change(one, user, `${this.steps} first`);
    await two.patch(user).expect(204);
    await this.check(step, pair, user);
    await change(two, user, `${this.steps} second`);
    await change(one, user);
    await change(one, user, `${this.steps} after a logout`);
  }

  private async check(step: string, pair: Pair, path: string): Promise<void> {
    const judge = this.sessions.get(path)!.beginRead();
    const responses = await Promise.all(pair.map((service) => service.get(path)));
    const verdicts = responses.map(({ status, body }) =>
      status === 200 || status === 404 ? judge(status === 200 ? String(body) : undefined) : status,
    );
    expect({ step, path, verdicts }).toEqual({ step, path, verdicts: ['ok', 'ok'] });
  }
}
