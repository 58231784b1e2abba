import { execFile, execFileSync } from 'node:child_process';
import { appendFileSync, cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { installNodeClient, nodeClientBlock } from '../../harness/clients/client-package.js';
import { runPhp } from '../../harness/clients/php.js';
import { WEB_USER, WebHost } from '../../harness/clients/web-host.js';
import { fencesOf, listingOf } from '../../harness/guides/manual-blocks.js';
import { SiteIssuer } from '../../harness/guides/site-issuer.js';
import { postAs } from '../../harness/http/certificate-shapes.js';
import { CertificateAuthority, type KeyPair } from '../../harness/http/certificates.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { eventually } from '../../harness/poll.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { freePort } from '../../harness/system/free-ports.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// Each client runs the code below "Mutual TLS" in its guide as the web server's user, while the certificates
// and their authority are replaced as security.md says.

jest.setTimeout(300_000);

/** How long each certificate outlasts the previous one. */
const STEP_MS = 10_000;
/** Kask begins to close the connections of an expired certificate within this time. */
const NOTICE_MS = 2_000;
const DAY_MS = 86_400_000;

const host = new WebHost();
const directory = host.newDirectory();
/** Symbolic links to the directories with the present files. */
const links = { client: path.join(directory, 'client'), server: path.join(directory, 'server') };
/** The clients send requests while this file exists. */
const running = path.join(directory, 'running');
/** The copies that the web server's user runs. */
let copies: Record<'node' | 'shop' | 'phpClient', string>;
let port: number;
let kask: KaskProcess;
let wiki: MediaWiki;

/** Lets `change` write to a copy of the present files, and points the link at that copy. */
function install(link: string, change: (files: string) => unknown): void {
  const files = host.newDirectory();
  if (existsSync(link)) cpSync(`${link}/`, files, { recursive: true, dereference: true });
  change(files);
  host.handOver(files);
  const command = listingOf('security.md', 'Client certificates', 'sh not-run-here');
  execFileSync('sh', ['-ec', command.replace(/\/etc\/\S+ \/etc\/\S+/, `${files} ${link}`)]);
}

/** Writes the contents of PEM files into one file. */
function concatenate(target: string, ...files: string[]): void {
  writeFileSync(target, Buffer.concat(files.map((file) => readFileSync(file))), { mode: 0o600 });
}

async function startKask(): Promise<void> {
  const [cert, key, client_ca] = ['tls.crt', 'tls.key', 'ca.crt'].map((name) =>
    path.join(links.server, name),
  );
  kask = await KaskProcess.start({
    storage: 'embedded',
    listen_port: port,
    tls: { cert, key, client_ca, client_auth: 'required' },
    authorization: { clients: { app: { may: ['read', 'write', 'delete'] } } },
  });
}

const logged = (message: string) => kask.logs().filter(({ msg }) => msg === message);
const reloads = (count: number) =>
  eventually(() => expect(logged('TLS files reloaded')).toHaveLength(count), 60_000);

/** Gives the code of a guide the address and the files of this test. */
function placed(code: string): string {
  return code
    .replace('https://sessions.example:8080', kask.origin)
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
  const options = { ...host.user, cwd: copies.shop };
  return promisify(execFile)(copies.node, ['--input-type=module', '--eval', program], options);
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
  return runPhp(['-r', `require '${copies.phpClient}/autoload.php'; ${rounds}`], { user: host.user });
}

function runExtension(caller: Caller): Promise<unknown> {
  const create = `$store = MediaWiki\\MediaWikiServices::getInstance()->getObjectCacheFactory()
    ->newFromParams($GLOBALS['wgObjectCaches']['sessions']);`;
  const round = `$key = '${caller.key}';
    $store->get($key);
    $note($store->set($key, 'value', 60) && $store->get($key) && $store->delete($key) ? 'ok' : 'failed');`;
  return wiki.runCommands(
    `runuser -u ${WEB_USER} -- php maintenance/run.php eval <<'END'\n${phpRounds(caller, { create, round })}\nEND`,
  );
}

const CLIENTS = { node: runNodeClient, php: runPhpClient, mediawiki: runExtension };

const linesOf = ({ log }: Caller): string[] =>
  existsSync(log) ? readFileSync(log, 'utf8').split('\n').slice(0, -1) : [];

/**
 * Waits until a time has passed, and each caller has then finished further rounds. The pauses between these
 * rounds outlast the interval at which the Node.js client loads its files.
 */
async function roundsAfter(callers: Caller[], time = 0): Promise<void> {
  await eventually(() => expect(Date.now()).toBeGreaterThan(time));
  const before = callers.map((caller) => linesOf(caller).length);
  for (const [i, caller] of callers.entries())
    await eventually(() => expect(linesOf(caller).length).toBeGreaterThan(before[i]! + 3), 60_000);
}

/** Starts Kask and two callers for each client. The callers begin their rounds when `steps` calls `begin`. */
async function withCallers(
  steps: (callers: Caller[], begin: () => Promise<void>) => Promise<void>,
): Promise<void> {
  await startKask();
  await wiki.serve(`${kaskExtension({ url: kask.url('') })}\n${phpBlock('docs/use/mediawiki.md')}`);
  const logs = host.newDirectory();
  const callers = Object.entries(CLIENTS).flatMap(([name, run]) =>
    [false, true].map((reconnects) => {
      const key = `${name}-${reconnects ? 'reconnecting' : 'kept'}`;
      const caller = { key, reconnects, log: path.join(logs, `${key}.log`) };
      return { ...caller, ended: run(caller) };
    }),
  );
  // A program that still waits for the file ends only after it has seen the file.
  const begin = (): Promise<void> => {
    writeFileSync(running, '');
    return roundsAfter(callers);
  };
  try {
    await eventually(() => expect(callers.map(linesOf)).toEqual(callers.map(() => ['ready'])), 120_000);
    await steps(callers, begin);
  } finally {
    await begin().finally(() => rmSync(running));
    await Promise.all(callers.map(({ ended }) => ended));
  }
}

function expectNoFailure(callers: Caller[]): void {
  const outcomes = callers.map((caller) => [caller.key, [...new Set(linesOf(caller))]]);
  expect(outcomes).toEqual(callers.map(({ key }) => [key, ['ready', 'ok']]));
  expect(wiki.sessionErrors()).toEqual([]);
  // A client that repeats a call would hide a refused connection.
  expect(logged('TLS handshake failed')).toEqual([]);
}

beforeAll(async () => {
  const project = temporaryDirectory();
  installNodeClient(project, {});
  copies = {
    node: host.copy(process.execPath),
    shop: host.copy(path.join(project, 'shop')),
    phpClient: host.copy(path.join(REPOSITORY, 'clients/php')),
  };
  port = await freePort();
  wiki = await MediaWiki.install(host);
});
afterEach(() => kask?.stop());
afterAll(async () => {
  await wiki?.remove();
  await host.remove();
});

it("no client loses a call over two renewals of its certificate and one of the server's", async () => {
  // cfssl cannot issue certificates that live for seconds.
  const root = CertificateAuthority.create(temporaryDirectory(), 'Root');
  const intermediate = root.issueAuthority('Intermediate');
  const renew = (link: string, { certificate, key }: KeyPair) =>
    install(link, (files) => {
      concatenate(path.join(files, 'ca.crt'), root.certificate);
      concatenate(path.join(files, 'tls.crt'), certificate, intermediate.certificate);
      concatenate(path.join(files, 'tls.key'), key);
    });
  const until = (time: number) => ({ days: (time - Date.now()) / DAY_MS });
  const renewClient = (expiry: number) =>
    renew(links.client, intermediate.issueClient('app', 'app', until(expiry)));
  const renewServer = (expiry: number) =>
    renew(links.server, intermediate.issueServer('server', { addresses: ['127.0.0.1'], ...until(expiry) }));

  renewServer(Date.now() + DAY_MS);
  await withCallers(async (callers, begin) => {
    // The brief certificates begin only now, because a busy machine starts the programs slowly.
    const first = Date.now() + STEP_MS + NOTICE_MS;
    const second = first + STEP_MS;
    renewClient(first);
    renewServer(second);
    await reloads(1);
    await begin();

    renewClient(second);
    await roundsAfter(callers, first + NOTICE_MS);

    renewServer(second + DAY_MS);
    renewClient(second + DAY_MS);
    await roundsAfter(callers, second + NOTICE_MS);
    expectNoFailure(callers);
  });
});

it('no client loses a call while the authority of both sides is replaced, and no side trusts the old one afterwards', async () => {
  const [old, next] = [new SiteIssuer('Old'), new SiteIssuer('New')];
  const issue = (side: keyof typeof links, issuer: SiteIssuer, ...trusted: SiteIssuer[]) =>
    install(links[side], (files) => {
      const { ca } = issuer.issue(files, side, [side === 'server' ? '127.0.0.1' : 'app']);
      concatenate(ca, ...trusted.map(({ root }) => root));
    });
  const statusWith = (issuer: SiteIssuer) => {
    const { certificate: cert, key } = issuer.issue(temporaryDirectory(), 'client', ['app']);
    return postAs(kask.url('key'), { cert, key });
  };

  issue('server', old, old);
  issue('client', old, old);
  await withCallers(async (callers, begin) => {
    await begin();

    for (const link of Object.values(links))
      appendFileSync(path.join(link, 'ca.crt'), readFileSync(next.root));
    await reloads(1);
    await roundsAfter(callers);

    issue('server', next, old, next);
    await reloads(2);
    await roundsAfter(callers);
    issue('client', next, old, next);
    await roundsAfter(callers);
    expect(await statusWith(old)).toBe(201);

    for (const link of Object.values(links))
      install(link, (files) => concatenate(path.join(files, 'ca.crt'), next.root));
    await reloads(3);
    await roundsAfter(callers);
    expectNoFailure(callers);
    expect([await statusWith(old), await statusWith(next)]).toEqual(['refused', 201]);

    // A server with a certificate of the old authority takes the place of Kask, and would accept the clients.
    await kask.stop();
    issue('server', old, next);
    await startKask();
    await roundsAfter(callers);
    const refusals = {
      node: /unable to get local issuer/,
      php: /SSL peer certificate/,
      mediawiki: /^failed$/,
    };
    for (const [name, refusal] of Object.entries(refusals))
      for (const caller of callers.filter(({ key }) => key.startsWith(name)))
        expect(linesOf(caller).at(-1)).toMatch(refusal);
    expect(wiki.sessionErrors().at(-1)).toContain('SSL peer certificate');
  });
});
