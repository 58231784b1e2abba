import { checkNodeIdentity } from './client-options.js';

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
