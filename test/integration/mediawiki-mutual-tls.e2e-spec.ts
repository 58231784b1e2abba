import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { CertificateAuthority } from '../harness/certificates.js';
import { KaskProcess } from '../harness/kask.js';
import { kaskExtension, MediaWiki } from '../harness/mediawiki.js';
import { openBackend, type SessionBackend } from '../harness/session-backend.js';
import { WikiUser } from '../harness/wiki-user.js';

jest.setTimeout(120_000);

describe('MediaWiki on Cassandra, with mutual TLS', () => {
  let directory: string;
  let authority: CertificateAuthority;
  let wiki: MediaWiki;
  let backend: SessionBackend;
  let kask: KaskProcess;

  function serveAs(name: string): Promise<void> {
    const { certificate, key } = authority.issueClient(name);
    return wiki.serve(`${kaskExtension({ url: kask.url('') })}
      $wgObjectCaches['sessions'] += [
        'caBundlePath' => '${authority.certificate}', 'clientCertPath' => '${certificate}', 'clientKeyPath' => '${key}' ];`);
  }

  async function logIn(): Promise<WikiUser> {
    await serveAs('wiki');
    const user = new WikiUser(wiki);
    expect((await user.logIn(wiki.admin.name, wiki.admin.password)).userName).toBe(wiki.admin.name);
    return user;
  }

  beforeAll(async () => {
    directory = mkdtempSync(path.join(tmpdir(), 'kask-mutual-tls-'));
    authority = CertificateAuthority.create(directory, 'Wiki CA');
    const { certificate: cert, key } = authority.issueServer('server', { addresses: ['127.0.0.1'] });
    wiki = await MediaWiki.install();
    backend = await openBackend('cassandra');
    kask = await KaskProcess.start({
      ...backend.settings,
      tls: { cert, key, client_ca: authority.certificate, client_auth: 'required' },
      authorization: {
        clients: { wiki: { may: ['read', 'write', 'delete'] }, prometheus: { may: ['metrics'] } },
      },
    });
  }, 300_000);
  afterAll(async () => {
    await wiki?.remove();
    await kask?.stop();
    await backend?.close();
    rmSync(directory, { recursive: true });
  });

  it('logs a user in, saves an edit, and logs the user out', async () => {
    const user = await logIn();
    const key = user.sessionKey();
    expect(await user.edit('Page', 'Some words')).toMatchObject({ status: 200, userName: wiki.admin.name });
    expect(String(await backend.select?.(key))).toContain('wsUserName');
    expect((await user.logOut()).text).toContain('You are now logged out');
    expect(await backend.select?.(key)).toBeUndefined();
  });

  it('gets no session with the certificate of a client that lacks the permission', async () => {
    const user = await logIn();
    await serveAs('prometheus');
    expect((await user.read('Main Page')).userName).toBeUndefined();
    const refusal = await kask.waitForLog(({ msg }) => msg === 'client refused');
    expect(refusal).toMatchObject({ identity: 'prometheus', status: 403 });
  });
});
