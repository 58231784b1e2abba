import { EmbeddedStore, until } from '../harness/embedded-store.js';
import { NAMESPACES, RacingClients } from '../linearizability/racing-clients.js';

const KILLS = 10;

describe('the embedded store', () => {
  const store = EmbeddedStore.forEachTest();

  it('loses no acknowledged write or delete when the service is killed with SIGKILL', async () => {
    let kask = await store.start({ namespaces: NAMESPACES });
    const services = [(key: string) => kask.url(key)];
    const clients = [true, false, false, false].map((atomic) => new RacingClients({ services, atomic }));
    for (let kills = 0; kills < KILLS; kills++) {
      const goals = clients.map(({ calls }) => calls + 12 + Math.random() * 20);
      await until(() => Promise.resolve(clients.every(({ calls }, i) => calls > goals[i]!)));
      await kask.kill();
      kask = await store.start({ namespaces: NAMESPACES });
    }
    for (const each of clients) {
      expect(await each.stop()).toEqual([]);
      expect(each.calls).toBeGreaterThan(100);
    }
  }, 300_000);
});
