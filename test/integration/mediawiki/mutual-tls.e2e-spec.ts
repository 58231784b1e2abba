import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { CertificateAuthority } from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { type Fence, fencesOf } from '../../harness/guides/manual-blocks.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { REPOSITORY } from '../../harness/repository.js';
import { openBackend, type SessionBackend } from '../../harness/storage/session-backend.js';
import { WikiUser } from '../../harness/mediawiki/wiki-user.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

interface Example {
  authorization?: { clients?: Record<string, object> };
  /** In the values of the chart. */
  config?: Example;
}

const CENTRAL_AUTH = `require '${path.join(REPOSITORY, 'test/harness/mediawiki/central-auth.php')}';`;
const blocksOf = (page: string): Fence[] => fencesOf(readFileSync(path.join(REPOSITORY, page), 'utf8'));

/** The different permissions that the guides give to a wiki, as JSON. */
const DOCUMENTED = new Set(
  ['docs/run/security.md', 'docs/run/configuration.md', 'charts/kask/README.md']
    .flatMap(blocksOf)
    .filter(({ info, heading }) => info === 'yaml' && heading !== 'Revoke the name')
    .map(({ text }) => parse(text) as Example)
    .flatMap((example) => Object.entries((example.config ?? example).authorization?.clients ?? {}))
    .filter(([identity]) => identity.includes('mediawiki'))
    .map(([, permissions]) => JSON.stringify(permissions)),
);
const EXAMPLES = [...DOCUMENTED].map((json, index) => [json, `example-${index}`] as const);

describe('MediaWiki on Cassandra, with mutual TLS', () => {
  const directory = temporaryDirectory();
  let authority: CertificateAuthority;
  let wiki: MediaWiki;
  let backend: SessionBackend;
  let kask: KaskProcess;

  function serveAs(
    name: string,
    { days, settings = '' }: { days?: number; settings?: string } = {},
  ): Promise<void> {
    const { certificate, key } = authority.issueClient(name, name, { days });
    return wiki.serve(`${kaskExtension({ url: kask.url('') })}
      $wgObjectCaches['sessions'] += [
        'caBundlePath' => '${authority.certificate}', 'clientCertPath' => '${certificate}', 'clientKeyPath' => '${key}' ];
      ${settings}`);
  }

  async function logIn(): Promise<WikiUser> {
    await serveAs('wiki');
    const user = new WikiUser(wiki);
    expect((await user.logIn(wiki.admin.name, wiki.admin.password)).userName).toBe(wiki.admin.name);
    return user;
  }

  beforeAll(async () => {
    authority = CertificateAuthority.create(directory, 'Wiki CA');
    const { certificate: cert, key } = authority.issueServer('server', { addresses: ['127.0.0.1'] });
    wiki = await MediaWiki.install();
    backend = await openBackend('cassandra');
    kask = await KaskProcess.start({
      ...backend.settings,
      tls: { cert, key, client_ca: authority.certificate, client_auth: 'required' },
      authorization: {
        clients: {
          wiki: { may: ['read', 'write', 'delete'] },
          prometheus: { may: ['metrics'] },
          ...Object.fromEntries(
            EXAMPLES.map(([json, name]) => [name, JSON.parse(json.replaceAll('enwiki', wiki.id)) as object]),
          ),
        },
      },
    });
  }, 300_000);
  afterAll(async () => {
    await wiki?.remove();
    await kask?.stop();
    await backend?.close();
  });

  it('logs a user in, saves an edit, and logs the user out', async () => {
    const user = await logIn();
    const key = user.sessionKey();
    expect(await user.edit('Page', 'Some words')).toMatchObject({ status: 200, userName: wiki.admin.name });
    expect(String(await backend.select?.(key))).toContain('wsUserName');
    expect((await user.logOut()).text).toContain('You are now logged out');
    expect(await backend.select?.(key)).toBeUndefined();
  });

  it.each(EXAMPLES)(
    'passes the check, and logs in with CentralAuth, with the documented %s',
    async (_, name) => {
      await serveAs(name, { settings: CENTRAL_AUTH });
      const check = blocksOf('docs/use/mediawiki.md').find(
        ({ heading }) => heading === 'Check the connection',
      );
      const printed = await wiki.runCommands(check?.text ?? '');
      const { userName } = await new WikiUser(wiki).logIn(wiki.admin.name, wiki.admin.password);
      expect([printed.match(/works|true|false/g), userName]).toEqual([['true', 'works', 'true'], 'Ada']);
    },
  );

  it('logs that its certificate has expired, and keeps the login until the renewal', async () => {
    const user = await logIn();
    await serveAs('wiki', { days: -1 });
    await user.read('Main Page');
    expect(wiki.sessionErrors().join()).toMatch(/The client certificate \S+wiki.pem expired at \d{4}-/);
    await serveAs('wiki');
    expect((await user.read('Main Page')).userName).toBe(wiki.admin.name);
  });

  it('gets no session with the certificate of a client that lacks the permission', async () => {
    const user = await logIn();
    await serveAs('prometheus');
    expect((await user.read('Main Page')).userName).toBeUndefined();
    const refusal = await kask.waitForLog(({ msg }) => msg === 'client refused');
    expect(refusal).toMatchObject({ identity: 'prometheus', status: 403 });
  });
});
