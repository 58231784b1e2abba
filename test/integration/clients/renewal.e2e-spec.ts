import { execFile, execFileSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { installNodeClient, nodeClientBlock } from '../../harness/clients/client-package.js';
import { runPhp } from '../../harness/clients/php.js';
import { fencesOf, listingOf } from '../../harness/guides/manual-blocks.js';
import { CertificateAuthority, type KeyPair } from '../../harness/http/certificates.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { eventually } from '../../harness/poll.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// Each client runs the code below "Mutual TLS" in its guide, while the certificates are renewed as
// security.md says.

jest.setTimeout(300_000);

/** How long each certificate outlasts the previous one. */
const STEP_MS = 10_000;
/** Kask begins to close the connections of an expired certificate within this time. */
const NOTICE_MS = 2_000;
const DAY_MS = 86_400_000;

const directory = temporaryDirectory();
const authority = CertificateAuthority.create(directory, 'Root');
/** Symbolic links to the directories with the present files. */
const links = { client: path.join(directory, 'client'), server: path.join(directory, 'server') };
/** The clients send requests while this file exists. */
const running = path.join(directory, 'running');
let kask: KaskProcess;
let wiki: MediaWiki;

function install(link: string, { certificate, key }: KeyPair): void {
  const files = mkdtempSync(path.join(directory, 'files-'));
  copyFileSync(authority.certificate, path.join(files, 'ca.crt'));
  copyFileSync(certificate, path.join(files, 'tls.crt'));
  copyFileSync(key, path.join(files, 'tls.key'));
  const command = listingOf('security.md', 'Client certificates', 'sh not-run-here');
  execFileSync('sh', ['-ec', command.replace(/\/etc\/\S+ \/etc\/\S+/, `${files} ${link}`)]);
}

const until = (time: number) => ({ days: (time - Date.now()) / DAY_MS });
const renewClient = (expiry: number) =>
  install(links.client, authority.issueClient('app', 'app', until(expiry)));
const renewServer = (expiry: number) =>
  install(links.server, authority.issueServer('server', { addresses: ['127.0.0.1'], ...until(expiry) }));

/** Gives the code of a guide the address and the files of this test. */
function placed(code: string): string {
  return code
    .replace('https://sessions.example:8081', kask.origin)
    .replaceAll(/\/etc\/\w+\/kask/g, links.client);
}

function phpBlock(page: string): string {
  const fences = fencesOf(readFileSync(path.join(REPOSITORY, page), 'utf8'));
  return placed(fences.find(({ heading }) => heading === 'Mutual TLS')!.text);
}

/**
 * A program that reads, writes and deletes a session in rounds. It appends `ready` to its log, and then `ok`
 * or an error for each round.
 */
interface Caller {
  log: string;
  key: string;
  /** Whether each round has a new connection. The Node.js client then resumes its TLS session. */
  reconnects: boolean;
}

function runNodeClient({ log, key, reconnects }: Caller): Promise<unknown> {
  const program = `import { appendFileSync, existsSync } from 'node:fs';
    import { setTimeout as sleep } from 'node:timers/promises';
    const note = (line) => appendFileSync('${log}', line + '\\n');
    const round = async () => {
      await client.set('${key}', 'value');
      if (!(await client.get('${key}'))) throw new Error('absent');
      await client.delete('${key}');
    };
    note('ready');
    while (!existsSync('${running}')) await sleep(50);
    ${placed(nodeClientBlock('Mutual TLS')).replace('10_000', '100')}
    for (; existsSync('${running}'); await sleep(50)) {
      await round().then(() => note('ok'), note);
      if (${reconnects}) client.close();
    }`;
  const cwd = path.join(directory, 'shop');
  return promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program], { cwd });
}

/** Returns one line of PHP. As in a page, `round` begins with a read. */
function phpRounds(
  { log, reconnects }: Caller,
  { create, round }: { create: string; round: string },
): string {
  return `$note = fn ($line) => file_put_contents('${log}', "$line\\n", FILE_APPEND);
    $isRunning = function () { usleep(50_000); return file_exists('${running}'); };
    ${create}
    $note('ready');
    while (!$isRunning());
    while ($isRunning()) {
      try { ${round} } catch (Throwable $error) { $note($error->getMessage()); }
      ${reconnects ? create : ''}
    }`.replaceAll('\n', ' ');
}

function runPhpClient(caller: Caller): Promise<unknown> {
  const round = `$kask->get('${caller.key}');
    $kask->set('${caller.key}', 'value', 60);
    $note($kask->get('${caller.key}') ? 'ok' : 'absent');
    $kask->delete('${caller.key}');`;
  const rounds = phpRounds(caller, { create: phpBlock('clients/php/README.md'), round });
  return runPhp(['-r', `require '${REPOSITORY}/clients/php/autoload.php'; ${rounds}`]);
}

function runExtension(caller: Caller): Promise<unknown> {
  const create = `$store = MediaWiki\\MediaWikiServices::getInstance()->getObjectCacheFactory()
    ->newFromParams($GLOBALS['wgObjectCaches']['sessions']);`;
  const round = `$key = '${caller.key}';
    $store->get($key);
    $note($store->set($key, 'value', 60) && $store->get($key) && $store->delete($key) ? 'ok' : 'failed');`;
  return wiki.runCommands(
    `php maintenance/run.php eval <<'END'\n${phpRounds(caller, { create, round })}\nEND`,
  );
}

const CLIENTS = { node: runNodeClient, php: runPhpClient, mediawiki: runExtension };

const linesOf = ({ log }: Caller): string[] =>
  existsSync(log) ? readFileSync(log, 'utf8').split('\n').slice(0, -1) : [];

/** Waits until a time has passed, and each caller has then finished further rounds. */
async function roundsAfter(callers: Caller[], time = 0): Promise<void> {
  await eventually(() => expect(Date.now()).toBeGreaterThan(time));
  const before = callers.map((caller) => linesOf(caller).length);
  for (const [i, caller] of callers.entries())
    await eventually(() => expect(linesOf(caller).length).toBeGreaterThan(before[i]! + 2), 60_000);
}

beforeAll(async () => {
  installNodeClient(directory, {});
  renewServer(Date.now() + DAY_MS);
  const [cert, key, client_ca] = ['tls.crt', 'tls.key', 'ca.crt'].map((name) =>
    path.join(links.server, name),
  );
  kask = await KaskProcess.start({
    storage: 'embedded',
    tls: { cert, key, client_ca, client_auth: 'required' },
    authorization: { clients: { app: { may: ['read', 'write', 'delete'] } } },
  });
  wiki = await MediaWiki.install();
  await wiki.serve(`${kaskExtension({ url: kask.url('') })}\n${phpBlock('docs/use/mediawiki.md')}`);
});
afterAll(async () => {
  await wiki?.remove();
  await kask?.stop();
});

it("no client loses a call over two renewals of its certificate and one of the server's", async () => {
  const callers = Object.entries(CLIENTS).flatMap(([name, run]) =>
    [false, true].map((reconnects) => {
      const key = `${name}-${reconnects ? 'reconnecting' : 'kept'}`;
      const caller = { key, reconnects, log: path.join(directory, `${key}.log`) };
      return { ...caller, ended: run(caller) };
    }),
  );
  const reloads = () => kask.logs().filter(({ msg }) => msg === 'TLS files reloaded');
  try {
    await eventually(() => expect(callers.map(linesOf)).toEqual(callers.map(() => ['ready'])), 120_000);
    // The brief certificates begin only now, because a busy machine starts the programs slowly.
    const first = Date.now() + STEP_MS + NOTICE_MS;
    const second = first + STEP_MS;
    renewClient(first);
    renewServer(second);
    await eventually(() => expect(reloads()).toHaveLength(1), 60_000);
    writeFileSync(running, '');
    await roundsAfter(callers);

    renewClient(second);
    await roundsAfter(callers, first + NOTICE_MS);

    renewServer(second + DAY_MS);
    renewClient(second + DAY_MS);
    await roundsAfter(callers, second + NOTICE_MS);
  } finally {
    // A program that still waits for the file ends only after it has seen the file.
    writeFileSync(running, '');
    await roundsAfter(callers).finally(() => rmSync(running));
    await Promise.all(callers.map(({ ended }) => ended));
  }
  const outcomes = callers.map((caller) => [caller.key, [...new Set(linesOf(caller))]]);
  expect(outcomes).toEqual(callers.map(({ key }) => [key, ['ready', 'ok']]));
  expect(wiki.sessionErrors()).toEqual([]);
  // A client that repeats a call would hide a refused connection.
  expect(kask.logs().filter(({ msg }) => msg === 'TLS handshake failed')).toEqual([]);
});
