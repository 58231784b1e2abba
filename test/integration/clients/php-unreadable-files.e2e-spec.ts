import { chownSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { PhpFpm } from '../../harness/clients/php-fpm.js';
import { WEB_USER, WebHost } from '../../harness/clients/web-host.js';
import { CertificateAuthority } from '../../harness/http/certificates.js';
import { mediaWikiRelease } from '../../harness/mediawiki/release.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

const PARTS = ['ca', 'cert', 'key'] as const;
type Files = Record<(typeof PARTS)[number], string>;

const host = new WebHost();
const authority = CertificateAuthority.create(temporaryDirectory(), 'Kask CA');
/** The copies of the code that the worker runs. */
let code: { page: string; mediaWiki: string; directories: string[] };
let kask: KaskProcess;
let fpm: PhpFpm | undefined;

beforeAll(async () => {
  const { directory } = await mediaWikiRelease();
  const page = host.copy(path.join(REPOSITORY, 'test/harness/clients/php-connection-page.php'));
  const clients = ['php', 'mediawiki'].map((name) => host.copy(path.join(REPOSITORY, 'clients', name)));
  const mediaWiki = path.dirname(host.copy(path.join(directory, 'vendor')));
  host.copy(path.join(directory, 'includes/libs/http'));
  code = { page, mediaWiki, directories: [path.dirname(page), mediaWiki, ...clients] };
  const { certificate: cert, key } = authority.issueServer('server', { addresses: ['127.0.0.1'] });
  kask = await KaskProcess.start({
    storage: 'embedded',
    tls: { cert, key, client_ca: authority.certificate, client_auth: 'required' },
    authorization: { clients: { app: { may: ['read', 'write'] } } },
  });
}, 300_000);
afterEach(() => fpm?.stop());
afterAll(async () => {
  await kask?.stop();
  await host.remove();
});

/** Returns files that the worker can read. Each has its own directory, so that `open_basedir` can omit it. */
function issue(days?: number): Files {
  const install = (original: string): string => {
    const file = path.join(host.newDirectory(), path.basename(original));
    writeFileSync(file, readFileSync(original), { mode: 0o600 });
    host.handOver(path.dirname(file));
    return file;
  };
  const { certificate, key } = authority.issueClient('app', 'app', { days });
  return { ca: install(authority.certificate), cert: install(certificate), key: install(key) };
}

const namedIn = (message: string, files: Files) => PARTS.filter((part) => message.includes(files[part]));

describe.each(['PHP client', 'MediaWiki extension'])(`the %s in a worker of ${WEB_USER}`, (client) => {
  /**
   * Requests a page that reads and writes a session. Returns "ok" or the error, and fails for a warning of
   * PHP or the URL of the session.
   *
   * @param allowed the files in `open_basedir`, which is otherwise not set
   */
  async function request(files: Files, allowed?: string[]): Promise<string> {
    const script = path.join(host.newDirectory(), 'index.php');
    const options = { url: kask.url(''), timeoutMs: 30_000, ...files };
    const input = JSON.stringify({ client, options, steps: ['read', 'write'] });
    writeFileSync(script, `<?php $argv = [1 => '${input}']; require '${code.page}';`);
    host.handOver(path.dirname(script));
    const directories = [
      ...code.directories,
      ...[script, ...(allowed ?? [])].map((file) => path.dirname(file)),
    ];
    fpm = await PhpFpm.start(
      `user = ${WEB_USER}`,
      `env[MW_INSTALL_PATH] = ${code.mediaWiki}`,
      'php_admin_flag[display_errors] = on',
      allowed ? `php_admin_value[open_basedir] = ${directories.join(':')}` : '',
    );
    const { body } = await fpm.request(script);
    expect(body).not.toMatch(/Warning|Notice/);
    expect(body).not.toContain(kask.path('key'));
    return body;
  }

  describe.each([
    ['without open_basedir', () => undefined],
    ['if open_basedir has only the certificate', ({ cert }: Files) => [cert]],
  ])('%s', (_, allowedOf) => {
    it('connects with files that it can read', async () => {
      const files = issue();
      expect(await request(files, allowedOf(files))).toBe('ok');
    });

    it.each(PARTS)('names only the file %s if only root can read it', async (part) => {
      const files = issue();
      chownSync(files[part], 0, 0);
      expect(namedIn(await request(files, allowedOf(files)), files)).toEqual([part]);
    });

    it.each(PARTS)('names only the file %s if it is absent', async (part) => {
      const files = issue();
      rmSync(files[part]);
      expect(namedIn(await request(files, allowedOf(files)), files)).toEqual([part]);
    });

    it('reports an expired certificate', async () => {
      const files = issue(-1);
      expect(await request(files, allowedOf(files))).toContain(`${files.cert} expired at 2`);
    });
  });

  it('names the certificate and open_basedir if that setting excludes the certificate', async () => {
    const files = issue();
    const message = await request(files, []);
    expect([namedIn(message, files), message]).toEqual([['cert'], expect.stringContaining('open_basedir')]);
  });
});
