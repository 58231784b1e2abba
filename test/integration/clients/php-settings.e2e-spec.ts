import { createPrivateKey, randomUUID, X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { runPhp } from '../../harness/clients/php.js';
import { CertificateAuthority } from '../../harness/http/certificates.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { mediaWikiRelease } from '../../harness/mediawiki/release.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(300_000);

const PAGE = path.join(REPOSITORY, 'test/harness/clients/php-connection-page.php');
const directory = temporaryDirectory();
const root = CertificateAuthority.create(directory, 'Root');
const issuer = root.issueAuthority('Issuer');
const pair = issuer.issueClient('app', 'app');
const read = (file: string) => readFileSync(file, 'utf8');
const [leaf, key] = [read(pair.certificate), read(pair.key)];
const stranger = read(CertificateAuthority.create(temporaryDirectory(), 'Stranger').certificate);

function fileWith(content: string | Buffer): string {
  const file = path.join(directory, randomUUID());
  writeFileSync(file, content);
  return file;
}

const FILES = { ca: root.certificate, cert: fileWith(leaf + read(issuer.certificate)), key: pair.key };
let kask: KaskProcess;

beforeAll(async () => {
  const server = root.issueServer('server', { addresses: ['127.0.0.1'] });
  kask = await KaskProcess.start({
    storage: 'embedded',
    tls: { cert: server.certificate, key: server.key, client_ca: root.certificate, client_auth: 'required' },
    authorization: { clients: { app: { may: ['read', 'write'] } } },
  });
});
afterAll(() => kask?.stop());

/** Writes and reads a session. Returns "ok" or the error. */
async function request(client: string, changes: object): Promise<string> {
  const options = { url: kask.url(''), timeoutMs: 30_000, ...FILES, ...changes };
  const env = { MW_INSTALL_PATH: (await mediaWikiRelease()).directory };
  return runPhp([PAGE, JSON.stringify({ client, options, steps: ['write', 'read'] })], { env });
}

describe.each(['PHP client', 'MediaWiki extension'])('the %s', (client) => {
  const encrypted = createPrivateKey(key).export({
    format: 'pem',
    type: 'pkcs8',
    cipher: 'aes-256-cbc',
    passphrase: 'a passphrase',
  });
  const INDENT = 'needs each BEGIN and END on a line of its own, without an indent';

  it.each([
    ['ca', 'a blank before the second block', `${stranger} ${read(root.certificate)}`, INDENT],
    ['ca', 'no line break between two blocks', stranger.trim() + read(root.certificate), INDENT],
    ['ca', 'UTF-16', Buffer.from(read(root.certificate), 'utf16le'), 'is not PEM in ASCII'],
    ['cert', 'a blank before the first block', ` ${read(FILES.cert)}`, INDENT],
    ['cert', 'a blank before the second block', `${leaf} ${read(issuer.certificate)}`, INDENT],
    ['cert', 'DER', new X509Certificate(leaf).raw, 'is not PEM in ASCII'],
    ['cert', 'empty lines', leaf.replaceAll('\n', '\n\n'), 'has empty lines'],
    ['key', 'a certificate', leaf, 'has no block with a PRIVATE KEY'],
    ['key', 'a passphrase', encrypted, 'is encrypted'],
    ['key', 'no content', '', 'is empty'],
  ])('names the file %s and the cause if it has %s', async (part, _, content, cause) => {
    const file = fileWith(content);
    expect(await request(client, { [part]: file })).toContain(`${file} ${cause}`);
  });

  it('does not read an endless file for its message', async () => {
    expect(await request(client, { key: '/dev/urandom' })).toContain('/dev/urandom is not a regular file');
  });

  it('does not quote a private key that is given in place of its path', async () => {
    const message = await request(client, { key });
    expect(message).toContain('take paths, not PEM text');
    expect(message).not.toContain(key.split('\n')[1]);
  });

  it('takes paths with a final line break, and files with a byte order mark and CRLF', async () => {
    const saved = (file: string) => `${fileWith(`\uFEFF${read(file).replaceAll('\n', '\r\n')}`)}\n`;
    const files = { ca: saved(FILES.ca), cert: saved(FILES.cert), key: saved(FILES.key) };
    expect(await request(client, files)).toBe('ok');
  });
});

describe('the options of the PHP client', () => {
  it('may have blanks around the URL', async () => {
    expect(await request('PHP client', { url: ` ${kask.url('')}\r\n` })).toBe('ok');
  });

  it.each([
    [() => ({ url: `${kask.url('')}#` }), 'must end with base_uri'],
    [() => ({ url: kask.origin }), "Check that the URL ends with Kask's base_uri"],
    [() => ({ timeoutMs: 0 }), 'The option timeoutMs must be'],
  ])('are named in the error of mistake %#', async (changes, cause) => {
    expect(await request('PHP client', changes())).toContain(cause);
  });
});

describe('the options of the extension', () => {
  it.each([
    [{ reqTimeout: '0,5' }, 'reqTimeout must be a number'],
    [{ connTimeout: -1 }, 'connTimeout must be a number'],
    [{ httpParams: { writeHeaders: { 'Kask-TTL': '86,400' } } }, 'kask-ttl must be a number'],
    [{ persistent: 'never' }, 'persistent must be true or false'],
  ])('are refused with %j', async (changes, cause) => {
    expect(await request('MediaWiki extension', changes)).toContain(cause);
  });

  it('may be text with blanks, as a file or a variable has it', async () => {
    const wiki = await MediaWiki.install();
    try {
      const settings = `${kaskExtension({ url: ` ${kask.url('')}\n` })}
        $wgObjectCaches['sessions'] += [
          'caBundlePath' => '${FILES.ca}', 'clientCertPath' => '${FILES.cert}',
          'clientKeyPath' => '${FILES.key}',
          'connTimeout' => '30 ', 'reqTimeout' => '30 ', 'outagePage' => 'true', 'persistent' => 'false',
        ];`;
      expect(await wiki.callClient(settings, [['set', 'key', 1, 60]])).toEqual([{ result: true, error: 0 }]);
    } finally {
      await wiki.remove();
    }
  });
});
