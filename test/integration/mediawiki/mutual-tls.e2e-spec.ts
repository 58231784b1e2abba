import { X509Certificate } from 'node:crypto';
import { appendFileSync, chownSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { WebHost } from '../../harness/clients/web-host.js';
import { SiteIssuer } from '../../harness/guides/site-issuer.js';
import { CertificateAuthority } from '../../harness/http/certificates.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { type Fence, fencesOf } from '../../harness/guides/manual-blocks.js';
import { kaskExtension, MediaWiki } from '../../harness/mediawiki/mediawiki.js';
import { REPOSITORY } from '../../harness/repository.js';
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
const guideBlock = (heading: string): string =>
  blocksOf('docs/use/mediawiki.md').find((block) => block.heading === heading)!.text;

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

describe('MediaWiki with mutual TLS', () => {
  const host = new WebHost();
  const issuer = new SiteIssuer();
  /** Issues expired certificates, which cfssl cannot. Kask trusts this root too. */
  const otherRoot = CertificateAuthority.create(temporaryDirectory(), 'Other root');
  let wiki: MediaWiki;
  let kask: KaskProcess;

  /** Serves the wiki with the guide's settings and a new certificate. Returns the directory of its files. */
  async function serveAs(name: string, settings = ''): Promise<string> {
    const files = host.newDirectory();
    issuer.issue(files, 'client', [name]);
    host.handOver(files);
    const tls = guideBlock('Mutual TLS').replaceAll('/etc/mediawiki/kask', files);
    await wiki.serve([kaskExtension({ url: kask.url('') }), tls, settings].join('\n'));
    return files;
  }

  /** Runs "Check the connection", and returns the values that it prints. */
  async function check(): Promise<string> {
    const printed = await wiki.runCommands(guideBlock('Check the connection'));
    return [...printed.matchAll(/(?:bool\(|int\(|")([\w:-]+)/g)].map(([, value]) => value).join(' ');
  }

  async function logIn(): Promise<WikiUser> {
    await serveAs('wiki');
    const user = new WikiUser(wiki);
    expect((await user.logIn(wiki.admin.name, wiki.admin.password)).userName).toBe(wiki.admin.name);
    return user;
  }

  beforeAll(async () => {
    const { certificate: cert, key, ca } = issuer.issue(temporaryDirectory(), 'server', ['127.0.0.1']);
    appendFileSync(ca, readFileSync(otherRoot.certificate));
    wiki = await MediaWiki.install(host);
    kask = await KaskProcess.start({
      storage: 'embedded',
      tls: { cert, key, client_ca: ca, client_auth: 'required' },
      authorization: {
        clients: {
          wiki: { may: ['read', 'write', 'delete'] },
          'no-read': { may: ['write', 'delete'] },
          'no-write': { may: ['read', 'delete'] },
          'no-delete': { may: ['read', 'write'] },
          'other-wiki': { may: ['read', 'write', 'delete'], keys: ['otherwiki:*'] },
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
    await host.remove();
    await kask?.stop();
  });

  it.each(EXAMPLES)(
    'passes the check, and logs in with CentralAuth, with the documented %s',
    async (_, name) => {
      await serveAs(name, CENTRAL_AUTH);
      const printed = await check();
      const { userName } = await new WikiUser(wiki).logIn(wiki.admin.name, wiki.admin.password);
      expect([printed, userName]).toEqual(['sessions testwiki:check true works true', 'Ada']);
    },
  );

  describe('"Check the connection"', () => {
    const ALL_FALSE = 'sessions testwiki:check false false false';

    it('fails for a key that only root can read, and the log names the file', async () => {
      const key = path.join(await serveAs('wiki'), 'tls.key');
      chownSync(key, 0, 0);
      expect(await check()).toBe(ALL_FALSE);
      expect(wiki.sessionErrors().join()).toContain(key);
      expect(wiki.errors()).toEqual([]);
    });

    it.each([
      ['no-read', 'true false true'],
      ['no-write', 'false false true'],
      ['no-delete', 'true works false'],
      ['other-wiki', 'false false false'],
    ])('fails with the permissions of the client %s', async (name, results) => {
      // Removes the value that an earlier check could not delete.
      await serveAs('wiki');
      await check();
      await serveAs(name);
      expect(await check()).toBe(`sessions testwiki:check ${results}`);
      expect(wiki.sessionErrors().join()).toContain('(403)');
    });

    it.each([
      ['port', () => 'https://127.0.0.1:1/sessions/v1/', 'connect to server'],
      ['base_uri', () => `${kask.origin}/other/v1/`, '(404)'],
      ['host name', () => kask.url('').replace('127.0.0.1', 'localhost'), 'SSL peer certificate'],
    ])('fails for a url with a wrong %s', async (_, url, reason) => {
      await serveAs('wiki', `$wgObjectCaches['sessions']['url'] = '${url()}';`);
      expect(await check()).toBe(ALL_FALSE);
      expect(wiki.sessionErrors().join()).toContain(reason);
    });

    it("fails if ca.crt is not the authority of Kask's certificate", async () => {
      writeFileSync(path.join(await serveAs('wiki'), 'ca.crt'), readFileSync(otherRoot.certificate));
      expect(await check()).toBe(ALL_FALSE);
      expect(wiki.sessionErrors().join()).toContain('SSL peer certificate');
    });

    it('fails if tls.crt lacks the intermediate', async () => {
      const certificate = path.join(await serveAs('wiki'), 'tls.crt');
      writeFileSync(certificate, new X509Certificate(readFileSync(certificate)).toString());
      expect(await check()).toBe(ALL_FALSE);
      expect(wiki.sessionErrors().join()).toContain(`may have refused the client certificate ${certificate}`);
    });

    it('prints another store if $wgSessionCacheType has its default', async () => {
      await serveAs('wiki', '$wgSessionCacheType = CACHE_ANYTHING;');
      expect(await check()).toBe('-1 testwiki:check true works true');
    });
  });

  it('logs that its certificate has expired, and keeps the login until the renewal', async () => {
    const user = await logIn();
    const files = await serveAs('wiki');
    const intermediate = otherRoot.issueAuthority('Other intermediate');
    const expired = intermediate.issueClient('wiki', 'wiki', { days: -1 });
    writeFileSync(path.join(files, 'tls.crt'), readFileSync(expired.certificate));
    appendFileSync(path.join(files, 'tls.crt'), readFileSync(intermediate.certificate));
    writeFileSync(path.join(files, 'tls.key'), readFileSync(expired.key));
    await user.read('Main Page');
    expect(wiki.sessionErrors().join()).toMatch(/The client certificate \S+tls.crt expired at \d{4}-/);
    await serveAs('wiki');
    expect((await user.read('Main Page')).userName).toBe(wiki.admin.name);
  });

  it('gets no session with the certificate of a client that lacks the permission', async () => {
    const user = await logIn();
    await serveAs('prometheus');
    expect((await user.read('Main Page')).userName).toBeUndefined();
    const refusal = await kask.waitForLog(({ identity }) => identity === 'prometheus');
    expect(refusal).toMatchObject({ msg: 'client refused', status: 403 });
  });
});
