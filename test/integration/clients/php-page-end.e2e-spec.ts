import path from 'node:path';
import { fetchPhp85, runPhp } from '../../harness/clients/php.js';
import { CertificateAuthority } from '../../harness/http/certificates.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

const AUTOLOAD = path.join(REPOSITORY, 'clients/php/autoload.php');
const CART = `class Cart { function __destruct() { $_SESSION['late'] = 1; } }`;

const authority = CertificateAuthority.create(temporaryDirectory(), 'Kask CA');
const identity = authority.issueServer('server', { addresses: ['127.0.0.1'] });
let kask: KaskProcess;

beforeAll(async () => {
  kask = await KaskProcess.start({
    storage: 'embedded',
    tls: { cert: identity.certificate, key: identity.key },
  });
});
afterAll(() => kask?.stop());

describe.each([
  ["the system's PHP", () => Promise.resolve('php')],
  ['PHP 8.5', fetchPhp85],
])('at the end of a page, %s stores the session over TLS', (_, findPhp) => {
  let program: string;
  beforeAll(async () => (program = await findPhp()), 300_000);

  /** Returns the output of a page, also after a fatal error. */
  function runPage(code: string): Promise<string> {
    const script = `require '${AUTOLOAD}';
      $kask = new Kask\\KaskClient('${kask.url('')}', timeoutMs: 30_000, ca: '${authority.certificate}');
      (new Kask\\KaskSessionHandler($kask, 'app:', 'a secret'))->register();
      unset($kask);
      ${code}`;
    return runPhp(['-d', 'memory_limit=16M', '-r', script], { program }).catch(String);
  }

  it.each([
    ['the destructor of a global object', `${CART} $cart = new Cart();`, 'early late'],
    [
      'the destructor of an object in a cycle',
      `${CART} $cart = [new Cart()]; $cart[] = &$cart;`,
      'early late',
    ],
    ['a destructor that follows exit', `${CART} $cart = new Cart(); exit;`, 'early late'],
    ['an output handler', `ob_start(function () { $_SESSION['late'] = 1; return ''; });`, 'early late'],
    ['a shutdown function', `register_shutdown_function(fn () => $_SESSION['late'] = 1);`, 'early late'],
    ['an uncaught exception', 'throw new Exception();', 'early'],
    [
      'an exception in a destructor',
      '$cart = new class { function __destruct() { throw new Exception(); } };',
      'early',
    ],
    ['the error of memory_limit', `str_repeat('x', 1 << 25);`, 'early'],
    ['the error of max_execution_time', 'set_time_limit(1); while (true);', 'early'],
  ])('after %s', async (_title, ending, expected) => {
    const output = await runPage(
      `session_start(); echo 'id=', session_id(), ' '; $_SESSION['early'] = 1; ${ending}`,
    );
    const id = /id=(\w{32})/.exec(output)?.[1];
    const next = `session_id('${id}'); session_start(); echo implode(' ', array_keys($_SESSION));`;
    expect(await runPage(next)).toBe(expected);
  });
});
