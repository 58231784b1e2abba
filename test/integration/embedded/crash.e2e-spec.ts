import { eventually } from '../../harness/poll.js';
import { EmbeddedStore } from '../../harness/storage/embedded-store.js';
import type { KaskProcess } from '../../harness/service/kask.js';
import { send } from '../../harness/http/send.js';

const KILLS = 10;
const CLIENTS = 12;
const ABSENT = 'absent';

describe('the embedded store', () => {
  const store = EmbeddedStore.forEachTest();
  let acknowledged = 0;

  /**
   * Writes and deletes a session until the service dies. Returns its last acknowledged state, and that of the
   * request in flight.
   */
  async function change(url: string, state: string): Promise<string[]> {
    for (;;) {
      const body = Math.random() < 0.3 ? undefined : `${Math.random()} `.repeat(1 + Math.random() * 400);
      const { status } = await send(url, { method: body ? 'PUT' : 'DELETE', body });
      if (status === 0) return [state, body ?? ABSENT];
      expect(status).toBe(body ? 201 : 204);
      state = body ?? ABSENT;
      acknowledged++;
    }
  }

  async function stateOf(kask: KaskProcess, key: string): Promise<string> {
    const { status, body } = await send(kask.url(key));
    return status === 404 ? ABSENT : body.toString();
  }

  it('loses no acknowledged write or delete when the service is killed with SIGKILL', async () => {
    let kask = await store.start();
    let states = new Array<string>(CLIENTS).fill(ABSENT);
    for (let kills = 0; kills < KILLS; kills++) {
      const goal = acknowledged + 50 + Math.random() * 100;
      const clients = Promise.all(states.map((state, i) => change(kask.url(`key${i}`), state)));
      await Promise.race([clients, eventually(() => expect(acknowledged).toBeGreaterThan(goal), 60_000)]);
      await kask.kill();
      const allowed = await clients;
      kask = await store.start();
      states = await Promise.all(states.map((_, i) => stateOf(kask, `key${i}`)));
      for (const [i, state] of states.entries()) expect(allowed[i]).toContain(state);
    }
  }, 300_000);

  it('keeps a key closed after SIGKILL', async () => {
    const killed = await store.start();
    await send(killed.url('key'), { method: 'DELETE', headers: { 'kask-final': 'true' } });
    await killed.kill();
    const kask = await store.start();
    await send(kask.url('key'), { method: 'PUT', body: 'late' });
    expect(await stateOf(kask, 'key')).toBe(ABSENT);
  });
});
