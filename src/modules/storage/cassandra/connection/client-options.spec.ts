import { once } from 'node:events';
import { appendFileSync, copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import tls, { type TLSSocket } from 'node:tls';
import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import {
  addNode,
  app,
  join,
  lines,
  node,
  reconnect,
  replaceNode,
  start,
  useRealDriver,
} from '../../../../../test/harness/cassandra/real-driver.js';
import { string } from '../../../../../test/harness/cassandra/results.js';
import { CertificateAuthority } from '../../../../../test/harness/http/certificates.js';
import { eventually } from '../../../../../test/harness/poll.js';
import { temporaryDirectory } from '../../../../../test/harness/system/temporary-directory.js';
import { checkNodeIdentity } from './client-options.js';
import { ClusterConnectionService } from './cluster-connection.service.js';

const ADDRESS = '10.64.0.7';
const NAMES = ['sessionstore1001.eqiad.wmnet', '10.64.0.1', '*.codfw.wmnet'];

const check = (subjectaltname: string | undefined, commonName = 'node'): Error | undefined => {
  const certificate = { subject: { CN: commonName }, subjectaltname };
  return checkNodeIdentity(ADDRESS, NAMES, certificate);
};

it.each([
  ['its address', 'IP Address:10.64.0.7'],
  ['a configured name, in any case', 'DNS:SessionStore1001.EQIAD.wmnet'],
  ['a configured address', 'IP Address:10.64.0.1'],
  ['several names', 'DNS:a.example.org, DNS:sessionstore1001.eqiad.wmnet'],
  ['a wildcard over a configured name', 'DNS:*.eqiad.wmnet'],
  ['a name below a configured wildcard', 'DNS:sessionstore2001.codfw.wmnet'],
  ['a configured wildcard', 'DNS:*.codfw.wmnet'],
])('a node is accepted with a certificate for %s', (_, names) => {
  expect(check(names)).toBeUndefined();
});

it.each([
  ['another name', 'DNS:sessionstore1002.eqiad.wmnet'],
  ['another address', 'IP Address:10.64.0.8'],
  ['a name that ends like a configured one', 'DNS:evil-sessionstore1001.eqiad.wmnet'],
  ['a name that begins like a configured one', 'DNS:sessionstore1001.eqiad.wmnet.evil.org'],
  ['a name two levels below a configured wildcard', 'DNS:a.b.codfw.wmnet'],
  ['the parent of a configured wildcard', 'DNS:codfw.wmnet'],
  ['every name', 'DNS:*'],
  ['every name of a top-level domain', 'DNS:*.wmnet'],
  ['a wildcard that is not the leftmost label', 'DNS:sessionstore1001.*.wmnet'],
  ['an address as a name', 'DNS:10.64.0.7'],
  ['addresses by a wildcard', 'DNS:*.64.0.7'],
  ['a configured name as a URI', 'URI:https://sessionstore1001.eqiad.wmnet'],
  ['a configured name as a mail address', 'email:sessionstore1001.eqiad.wmnet'],
  ['a name that contains a configured one in quotes', 'DNS:"evil.org, DNS:sessionstore1001.eqiad.wmnet"'],
  ['a name that contains a wildcard one in quotes', 'DNS:"evil.org, DNS:x.codfw.wmnet, DNS:evil.org"'],
  ['no name', undefined],
])('a node is refused with a certificate for %s', (_, names) => {
  expect(check(names)).toBeInstanceOf(Error);
});

it('a common name does not identify a node', () => {
  for (const names of [undefined, 'IP Address:10.64.0.9', 'email:root@eqiad.wmnet'])
    expect(check(names, 'sessionstore1001.eqiad.wmnet')).toBeInstanceOf(Error);
});

it('the error contains the names of the certificate', () => {
  expect(check('DNS:other.example.org')?.message).toBe(
    'the certificate of node 10.64.0.7 is for DNS:other.example.org: ' +
      'neither its address nor a name in cassandra.hosts or cassandra.tls.server_names',
  );
});

describe('with the real driver', () => {
  useRealDriver();

  it('does not let the driver sort the tokens of the ring', async () => {
    join(node, await addNode());
    await start();
    expect(app.get(ClusterConnectionService).client?.metadata.getTokenRanges().size).toBe(0);
  });

  it('logs in with the current password, and with the last one while its file is missing', async () => {
    const file = path.join(temporaryDirectory(), 'password');
    writeFileSync(file, 'first\n');
    jest.replaceProperty(process, 'env', { KASK_CASSANDRA_AUTHENTICATION_PASSWORD_FILE: file });
    node.on(OPCODE.startup, (message, from) => from.reply(message, OPCODE.authenticate, string('Password')));
    const password = () =>
      String(node.messages.findLast(({ opcode }) => opcode === OPCODE.authResponse)?.body)
        .split('\0')
        .at(-1);
    await start({ authentication: { username: 'kask', password: 'first' } });
    expect(password()).toBe('first');
    writeFileSync(file, 'second\n');
    await reconnect();
    expect(password()).toBe('second');
    rmSync(file);
    await reconnect();
    expect(password()).toBe('second');
  });

  it('presents the current certificate, and the last one while it does not fit its key', async () => {
    const authority = CertificateAuthority.create(temporaryDirectory(), 'CA');
    const server = authority.issueServer('server', { addresses: ['127.0.0.1'] });
    const [used, renewed] = [authority.issueClient('first'), authority.issueClient('renewed')];
    const [ca, cert, key] = [authority.certificate, server.certificate, server.key].map((file) =>
      readFileSync(file),
    );
    await replaceNode({ tls: { ca, cert, key, requestCert: true } });
    const name = () => (node.lastConnection.socket as TLSSocket).getPeerCertificate().subject.CN;
    await start({ tls: { ca: authority.certificate, cert: used.certificate, key: used.key } });
    copyFileSync(renewed.certificate, used.certificate);
    await reconnect();
    expect(name()).toBe('first');
    copyFileSync(renewed.key, used.key);
    await reconnect();
    expect(name()).toBe('renewed');
  });

  it('connects with indented PEM files, also if the authority of the node is not the first', async () => {
    const [other, authority] = ['Other', 'CA'].map((name) =>
      CertificateAuthority.create(temporaryDirectory(), name),
    );
    const server = authority!.issueServer('server', { addresses: ['127.0.0.1'] });
    const client = authority!.issueClient('client');
    const [ca, cert, key] = [authority!.certificate, server.certificate, server.key].map((file) =>
      readFileSync(file),
    );
    await replaceNode({ tls: { ca, cert, key, requestCert: true } });
    appendFileSync(other!.certificate, ` ${String(ca)}`);
    for (const file of [client.certificate, client.key])
      writeFileSync(file, ` ${readFileSync(file, 'utf8')}`);
    await start({ tls: { ca: other!.certificate, cert: client.certificate, key: client.key } });
    expect((node.lastConnection.socket as TLSSocket).getPeerCertificate().subject.CN).toBe('client');
  });

  describe('a remote datacenter', () => {
    it('is logged once, and the authorities are parsed once, however often its certificate is refused', async () => {
      const directory = temporaryDirectory();
      const remote = { address: '127.0.0.2', datacenter: 'codfw', release: node.release };
      const authority = CertificateAuthority.create(directory, 'CA');
      const identityOf = (issuer: CertificateAuthority, name: string) => {
        const { certificate, key } = issuer.issueServer(name, { addresses: [node.address, remote.address] });
        return { cert: readFileSync(certificate), key: readFileSync(key) };
      };
      const stranger = identityOf(
        CertificateAuthority.create(path.join(directory, 'other'), 'other CA'),
        'remote',
      );
      await replaceNode({ tls: identityOf(authority, 'local') });
      let attempts = 0;
      const unverified = tls.createServer(stranger).on('connection', () => attempts++);
      await once(unverified.listen(node.port, remote.address).unref(), 'listening');
      node.peers = [remote];
      const parse = jest.spyOn(tls, 'createSecureContext');
      await start({ local_dc: 'eqiad', tls: { ca: authority.certificate } });
      await eventually(() => expect(attempts).toBeGreaterThan(4), 20_000);
      unverified.close();
      expect(lines.filter(({ level }) => level !== 'info').length).toBeLessThanOrEqual(1);
      expect(parse).toHaveBeenCalledTimes(1);
    });
  });
});
