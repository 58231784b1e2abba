import { setTimeout as sleep } from 'node:timers/promises';
import { coreClient, MediaWiki } from '../harness/mediawiki/mediawiki.js';
import { WikiUser } from '../harness/mediawiki/wiki-user.js';
import { forAll, restart } from './scenarios.js';
import type { Testbed } from './testbed.js';

const SECOND_USER = { name: 'Bob', password: 'another long password' };
/** Leaves the cores to the nodes most of the time. */
const PAGE_INTERVAL_MS = 1_000;

/**
 * One user logs in before the local nodes are killed, and one after. The nodes return with other addresses, as in Kubernetes. The
 * wiki has the client of MediaWiki's core, which logs a user out after a single failed read.
 */
export async function runWikiUsers(testbed: Testbed): Promise<void> {
  const { cluster, eqiad, services } = testbed;
  await testbed.untilHealthy();
  const wiki = await MediaWiki.install();
  try {
    await wiki.serve(coreClient({ url: services.eqiad.url('') }));
    await wiki.runCommands(
      `php maintenance/run.php createAndPromote ${SECOND_USER.name} '${SECOND_USER.password}'`,
    );
    const users = new Map<string, WikiUser>();
    let pages = 0;
    const logIn = async ({ name, password }: typeof SECOND_USER): Promise<WikiUser> => {
      users.set(name, new WikiUser(wiki));
      await users.get(name)!.logIn(name, password);
      return users.get(name)!;
    };
    const readPagesDuring = async (action: Promise<unknown>): Promise<void> => {
      const end = action.then(() => true);
      do {
        for (const [name, user] of users) expect((await user.read('Main Page')).userName).toBe(name);
        pages += users.size;
      } while (!(await Promise.race([end, sleep(PAGE_INTERVAL_MS)])));
    };

    await logIn(wiki.admin);
    await readPagesDuring(Promise.all(eqiad.map((node) => cluster.kill(node))));
    await readPagesDuring(services.eqiad.untilUsing('remote'));
    const saved = await (await logIn(SECOND_USER)).edit('Outage', 'Written while eqiad was down.');
    expect(saved).toMatchObject({
      userName: SECOND_USER.name,
      text: expect.stringContaining('Written while') as string,
    });
    await readPagesDuring(Promise.all(eqiad.map((node) => cluster.restartElsewhere(node))));
    await readPagesDuring(services.eqiad.untilUsing('local'));
    await readPagesDuring(testbed.untilDeletedEverywhere());
    expect(wiki.errors()).toEqual([]);
    process.stdout.write(`wiki: both users were logged in on all ${pages} pages\n`);
  } finally {
    await wiki.remove();
  }
}

/** While eqiad is without power, one user logs in and another one logs out. Both then use a new process in eqiad. */
export async function runReturningWikiUsers(testbed: Testbed): Promise<void> {
  const { cluster, eqiad, services } = testbed;
  const wiki = await MediaWiki.install();
  try {
    await wiki.serve(coreClient({ url: services.eqiad.url('') }));
    await wiki.runCommands(
      `php maintenance/run.php createAndPromote ${SECOND_USER.name} '${SECOND_USER.password}'`,
    );
    const [leaving, arriving] = [new WikiUser(wiki), new WikiUser(wiki)];
    await leaving.logIn(wiki.admin.name, wiki.admin.password);
    const copiedCookies = leaving.twin();
    expect((await copiedCookies.read('Main Page')).userName).toBe(wiki.admin.name);

    await services.eqiad.crash();
    await forAll(eqiad, (node) => cluster.kill(node));
    await wiki.serve(coreClient({ url: services.codfw.url('') }));
    await arriving.logIn(SECOND_USER.name, SECOND_USER.password);
    await leaving.logOut();
    await services.codfw.startAnew();

    await restart(testbed, eqiad);
    await testbed.untilHealthy();
    await services.eqiad.startAnew();
    // An operator may send the users back long after the first minute of the process.
    await services.eqiad.untilRemoteHasCaughtUp();
    await wiki.serve(coreClient({ url: services.eqiad.url('') }));
    // The order matters: a process confirms hits only after it has found a missed write.
    const saved = await arriving.edit('Return', 'Written before any hint has arrived.');
    const pages = [saved, await leaving.read('Return'), await copiedCookies.read('Return')];
    expect(pages.map(({ userName }) => userName)).toEqual([SECOND_USER.name, undefined, undefined]);
    expect([saved.text, wiki.errors()]).toEqual([expect.stringContaining('before any hint'), []]);
  } finally {
    await wiki.remove();
  }
}
