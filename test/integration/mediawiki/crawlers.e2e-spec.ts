import { Agent, request } from 'node:http';
import { CqlProxy } from '../../harness/cassandra/cql-proxy.js';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { coreClient, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { untilReady } from '../../harness/service/readiness.js';

jest.setTimeout(300_000);

/** The statements that the node executes in a second. They are few, so that a flood needs little CPU time. */
const CAPACITY = 20;
const NAMES = ['Barbara', 'Frances', 'Grace', 'Radia'];

/**
 * Writes new sessions at a constant rate, as MediaWiki does for crawlers without cookies on its login page.
 * The writes go directly to Kask, because the wiki of the tests cannot serve that many pages.
 */
class Crawlers {
  readonly statuses: number[] = [];
  private readonly agent = new Agent({ keepAlive: true });
  private readonly timer: NodeJS.Timeout;

  constructor(kask: KaskProcess, perSecond: number) {
    const startedAt = performance.now();
    let sent = 0;
    this.timer = setInterval(() => {
      while (sent < ((performance.now() - startedAt) * perSecond) / 1_000)
        request(kask.url(`testwiki:MWSession:${sent++}`), { method: 'POST', agent: this.agent })
          .on('response', (response) => this.statuses.push(response.resume().statusCode!))
          .on('error', () => this.statuses.push(0))
          .end('an anonymous session');
    }, 10);
  }

  stop(): void {
    clearInterval(this.timer);
    this.agent.destroy();
  }
}

describe("MediaWiki with core's client, while crawlers write ten times what Cassandra sustains", () => {
  const users = new Map<string, WikiUser>();
  let wiki: MediaWiki;
  let keyspace: TestKeyspace;
  let proxy: CqlProxy;
  let kask: KaskProcess;
  let crawlers: Crawlers;

  beforeAll(async () => {
    const { hosts, port, datacenter } = sharedCassandra();
    wiki = await MediaWiki.install();
    keyspace = await uniqueKeyspace();
    proxy = await CqlProxy.start(hosts[0] as string, port);
    proxy.executionsPerSecond = CAPACITY;
    kask = await KaskProcess.start({
      cassandra: { hosts: ['127.0.0.1'], port: proxy.port, local_dc: datacenter, keyspace: keyspace.name },
    });
    await untilReady(kask);
    await wiki.serve(coreClient({ url: kask.url('') }));
    for (const name of NAMES) {
      await wiki.runCommands(`php maintenance/run.php createAndPromote ${name} '${wiki.admin.password}'`);
      const user = new WikiUser(wiki);
      // Without "Keep me logged in", a single failed read logs the user out.
      expect((await user.logIn(name, wiki.admin.password)).userName).toBe(name);
      users.set(name, user);
    }
  });
  afterAll(async () => {
    crawlers?.stop();
    await wiki?.remove();
    await kask?.kill();
    await proxy?.stop();
    await keyspace?.drop();
  });

  it('keeps users logged in while they read and edit, and still stores some new sessions', async () => {
    crawlers = new Crawlers(kask, 10 * CAPACITY);
    // The users begin in a steady flood: on a busy machine, a read at its very start can fail.
    const stored = () => crawlers.statuses.filter((status) => status === 201).length;
    await eventually(() => expect(stored()).toBeGreaterThan(5 * CAPACITY), 60_000);
    const before = crawlers.statuses.length;
    const seen = [];
    for (const [name, user] of users) {
      const text = `${name} wrote this in a flood.`;
      const view = await user.read('Main Page');
      const edit = await user.edit(`Page of ${name}`, text);
      // A refused edit shows the text too, but in the form.
      seen.push({
        reader: view.userName,
        editor: edit.userName,
        isSaved: edit.html.includes(`<p>${text}`) && !edit.html.includes('wpTextbox1'),
      });
    }
    expect(seen).toEqual(NAMES.map((name) => ({ reader: name, editor: name, isSaved: true })));
    expect([...new Set(crawlers.statuses.slice(before))]).toEqual(expect.arrayContaining([201, 503]));
  });
});
