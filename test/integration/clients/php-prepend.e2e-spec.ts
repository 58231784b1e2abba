import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { type FpmPage, PhpFpm } from '../../harness/clients/php-fpm.js';
import { phpSessionKey } from '../../harness/clients/php.js';
import { WEB_USER, WebHost } from '../../harness/clients/web-host.js';
import { fencesOf } from '../../harness/guides/manual-blocks.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';

jest.setTimeout(120_000);

const FENCES = fencesOf(readFileSync(path.join(REPOSITORY, 'clients/php/README.md'), 'utf8'));
const ADMINER = '/usr/share/adminer/adminer.php';

const host = new WebHost();
const sessionFiles = host.newDirectory();
const log = path.join(host.newDirectory(), 'php.log');
// Adminer needs a database that checks a password. An empty Elasticsearch is the simplest one to imitate.
const database = createServer(({ url, headers }, response) => {
  response.statusCode = headers.authorization === `Basic ${btoa('ada:secret')}` ? 200 : 401;
  response.end(url === '/' ? '{"version": {"number": "7"}}' : '{}');
});
let kask: KaskProcess;
let fpm: PhpFpm;

function blockOf(language: string): string {
  const section = FENCES.filter(({ heading }) => heading === 'An application that you cannot change');
  return section.find(({ info }) => info === language)!.text;
}

beforeAll(async () => {
  await once(database.listen(0, '127.0.0.1'), 'listening');
  kask = await KaskProcess.start({ storage: 'embedded' });
  const prepended = path.join(host.newDirectory(), 'prepend.php');
  const code = blockOf('php')
    .replace('/opt/kask/clients/php', host.copy(path.join(REPOSITORY, 'clients/php')))
    .replace('http://127.0.0.1:8080', kask.origin);
  writeFileSync(prepended, code);
  host.handOver(prepended);
  fpm = await PhpFpm.start(
    blockOf('ini').replace('/etc/shop/prepend.php', prepended),
    `user = ${WEB_USER}`,
    `php_admin_value[session.save_path] = ${sessionFiles}`,
    `php_admin_value[error_log] = ${log}`,
    // Adminer counts failed logins in a temporary file.
    `php_admin_value[sys_temp_dir] = ${host.newDirectory()}`,
  );
});
afterAll(async () => {
  database.close();
  await fpm?.stop();
  await kask?.stop();
  await host.remove();
});

async function inOutage(request: () => Promise<FpmPage>): Promise<FpmPage> {
  kask.signal('SIGSTOP');
  return request().finally(() => kask.signal('SIGCONT'));
}

describe("Debian's Adminer with the prepended file of the README", () => {
  const UNAVAILABLE = { status: 503, cookie: undefined, body: 'Please try again later.' };
  const server = () => `127.0.0.1:${(database.address() as AddressInfo).port}`;
  const open = (cookie?: string) =>
    fpm.request(ADMINER, { uri: `/?elastic=${server()}&username=ada`, cookie });

  async function logIn(): Promise<string | undefined> {
    const form = `auth[driver]=elastic&auth[server]=${server()}&auth[username]=ada&auth[password]=secret`;
    return (await fpm.request(ADMINER, { form })).cookie;
  }

  it('keeps the login in Kask, and not in files', async () => {
    const cookie = await logIn();
    expect((await open(cookie)).body).toContain('Logged as');
    expect(readdirSync(sessionFiles)).toEqual([]);
    await fetch(kask.url(phpSessionKey('shop:', cookie?.split('=')[1])), { method: 'DELETE' });
    expect((await open(cookie)).body).toContain('Session expired');
  });

  it('answers 503 in an outage, and accepts the same cookie afterwards', async () => {
    const cookie = await logIn();
    expect(await inOutage(() => open(cookie))).toEqual(UNAVAILABLE);
    expect(readFileSync(log, 'utf8')).toContain('Kask does not respond');
    expect((await open(cookie)).body).toContain('Logged as');
  });

  it('gives a new visitor no cookie in an outage', async () => {
    expect(await inOutage(open)).toEqual(UNAVAILABLE);
  });
});

describe('a page that chooses a handler after the prepended file', () => {
  const REPLACED = 'session_set_save_handler() has installed another handler';
  const CHANGED = 'session.save_handler has been changed to files';
  const START = `session_start(); $_SESSION['user'] = 'Ada';`;
  const CLOSED = `${START} session_write_close();`;
  const OWN_HANDLER = `new Kask\\KaskSessionHandler($kask, 'own:', 'a secret')`;
  const SYMFONY = 'Symfony\\Component\\HttpFoundation\\Session';
  const symfony = (handler: string) => `require 'Symfony/Component/HttpFoundation/autoload.php';
    $session = new ${SYMFONY}\\Session(new ${SYMFONY}\\Storage\\NativeSessionStorage([], ${handler}));
    $session->set('user', 'Ada');
    $session->save();`;
  const FILES = `new ${SYMFONY}\\Storage\\Handler\\NativeFileSessionHandler()`;

  /** Returns what the page has logged, and the number of session files that it has created. */
  async function run(code: string) {
    const script = path.join(host.newDirectory(), 'index.php');
    writeFileSync(script, `<?php ${code} echo 'done';`);
    host.handOver(script);
    rmSync(log, { force: true });
    const before = readdirSync(sessionFiles).length;
    expect((await fpm.request(script)).body).toBe('done');
    const logged = existsSync(log) ? readFileSync(log, 'utf8') : '';
    return { logged, files: readdirSync(sessionFiles).length - before };
  }

  it.each([
    ['SessionHandler', `session_set_save_handler(new SessionHandler()); ${START}`, REPLACED],
    [
      'SessionHandler, and closes its session',
      `session_set_save_handler(new SessionHandler()); ${START} session_write_close();`,
      REPLACED,
    ],
    [
      'SessionHandler for its second session',
      `${START} session_write_close(); session_set_save_handler(new SessionHandler()); ${START}`,
      REPLACED,
    ],
    ['ini_set()', `ini_set('session.save_handler', 'files'); ${START}`, CHANGED],
    ['session_module_name()', `session_module_name('files'); ${START} session_write_close();`, CHANGED],
    ['an option of session_start()', `session_start(['save_handler' => 'files']);`, CHANGED],
    ["Symfony's default", symfony('null'), REPLACED],
    [
      'SessionHandler for its second session, and closes it',
      `${CLOSED} session_set_save_handler(new SessionHandler()); ${CLOSED}`,
      REPLACED,
    ],
    ["Symfony's NativeFileSessionHandler", symfony(FILES), REPLACED],
    [
      "Symfony's StrictSessionHandler",
      symfony(`new ${SYMFONY}\\Storage\\Handler\\StrictSessionHandler(${FILES})`),
      REPLACED,
    ],
  ])('logs the cause if it uses %s', async (_title, code, cause) => {
    const { logged, files } = await run(code);
    expect(files).toBe(1);
    expect(logged).toContain(`not in Kask: after KaskSessionHandler::register(), ${cause}`);
  });

  it.each([
    ['keeps the handler', START],
    ['has no session', ''],
    ['starts no session with another handler', 'session_set_save_handler(new SessionHandler());'],
    ['fills $_SESSION without a session', `$_SESSION = ['user' => 'Ada'];`],
    ['changes the id', `${START} session_regenerate_id(true);`],
    ['logs out', `${START} session_destroy();`],
    ['registers its own KaskSessionHandler', `(${OWN_HANDLER})->register(); ${START}`],
    ["wraps a KaskSessionHandler in Symfony's proxy", symfony(OWN_HANDLER)],
    ['wraps a KaskSessionHandler for its second session', `${CLOSED} ${symfony(OWN_HANDLER)}`],
    ['registers its own KaskSessionHandler after its session', `${CLOSED} (${OWN_HANDLER})->register();`],
    [
      'opens and closes another KaskSessionHandler',
      `${START} $h = ${OWN_HANDLER}; $h->open('', ''); $h->close();`,
    ],
  ])('logs nothing if it %s', async (_title, code) => {
    expect(await run(code)).toEqual({ logged: '', files: 0 });
  });
});

it('runs a script once, in global scope and in its own directory', async () => {
  const script = path.join(host.newDirectory(), 'index.php');
  writeFileSync(script, `<?php $directory = getcwd(); echo $GLOBALS['directory'];`);
  host.handOver(script);
  expect((await fpm.request(script)).body).toBe(path.dirname(script));
});

it('discards the buffered output of a page in an outage', async () => {
  const script = path.join(host.newDirectory(), 'index.php');
  writeFileSync(script, `<?php ob_start(); echo 'half a page'; session_start();`);
  host.handOver(script);
  const page = await inOutage(() => fpm.request(script, { cookie: `PHPSESSID=${'a'.repeat(32)}` }));
  expect(page).toMatchObject({ status: 503, body: 'Please try again later.' });
});
