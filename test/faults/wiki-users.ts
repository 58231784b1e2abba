import { setTimeout as sleep } from 'node:timers/promises';
import { coreClient, MediaWiki } from '../harness/mediawiki/mediawiki.js';
import { type WikiPage, WikiUser } from '../harness/mediawiki/wiki-user.js';
import { print } from './report.js';
import type { Testbed } from './testbed.js';

const VISITOR = { name: 'Bob', password: 'another long password' };
/** Leaves the cores to the nodes most of the time. */
const PAGE_INTERVAL_MS = 500;

/**
 * Runs a fault while one user stays logged in, and another one logs in, edits and logs out again and again.
 */
type UseWikiDuring = (fault: () => Promise<void>) => Promise<void>;

/**
 * Runs a scenario with a wiki in eqiad, and checks that its users saw no error. The wiki has the client of
 * MediaWiki's core, which logs a user out after a single failed read.
 */
export async function withWikiUsers(
  { services }: Testbed,
  scenario: (useWikiDuring: UseWikiDuring) => Promise<void>,
): Promise<void> {
  const wiki = await MediaWiki.install();
  try {
    await wiki.serve(coreClient({ url: services.eqiad.url('') }));
    await wiki.runCommands(`php maintenance/run.php createAndPromote ${VISITOR.name} '${VISITOR.password}'`);
    const resident = new WikiUser(wiki);
    await resident.logIn(wiki.admin.name, wiki.admin.password);
    // PHP compiles the code of each page at its first use.
    await visit(wiki, resident);

    const errors: string[] = [];
    await scenario(async (fault) => {
      const ended = fault().then(() => true);
      let visits = 0;
      do {
        visits++;
        await visit(wiki, resident).catch((error: unknown) => errors.push(String(error)));
      } while (!(await Promise.race([ended, sleep(PAGE_INTERVAL_MS)])));
      print(`wiki: ${visits} visits with a login, an edit and a logout, ${errors.length} with an error`);
    });
    expect([...errors, ...wiki.errors()]).toEqual([]);
  } finally {
    await wiki.remove();
  }
}

async function visit(wiki: MediaWiki, resident: WikiUser): Promise<void> {
  const visitor = new WikiUser(wiki);
  const text = `Written at ${Date.now()}.`;
  await expectPage(visitor.logIn(VISITOR.name, VISITOR.password), VISITOR.name);
  await expectPage(visitor.edit('Outage', text), VISITOR.name, text);
  const copiedCookies = visitor.twin();
  await expectPage(visitor.logOut(), undefined, 'You are now logged out');
  await expectPage(copiedCookies.read('Outage'), undefined, text);
  await expectPage(resident.read('Outage'), wiki.admin.name, text);
}

async function expectPage(
  request: Promise<WikiPage>,
  userName: string | undefined,
  text = '',
): Promise<void> {
  const page = await request;
  // A rejected edit returns the form, which also has the text.
  const isForm = page.html.includes('name="wpTextbox1"');
  expect({ status: page.status, userName: page.userName, isForm }).toEqual({
    status: 200,
    userName,
    isForm: false,
  });
  expect(page.text).toContain(text);
  await sleep(PAGE_INTERVAL_MS);
}
