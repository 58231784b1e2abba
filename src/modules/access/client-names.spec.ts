import { selectIdentities, parseCertificateNames } from './client-names.js';

describe('parseCertificateNames', () => {
  it.each([
    [undefined, { uris: [], dns: [] }],
    ['DNS:a.example', { uris: [], dns: ['a.example'] }],
    ['DNS:a, IP Address:10.0.0.1, URI:spiffe://x/y, DNS:b', { uris: ['spiffe://x/y'], dns: ['a', 'b'] }],
    ['URI:"spiffe://x/y, DNS:admin"', { uris: ['spiffe://x/y, DNS:admin'], dns: [] }],
    ['DNS:"a\\", DNS:\\"b"', { uris: [], dns: ['a", DNS:"b'] }],
    ['othername:<unsupported>, DNS:a', { uris: [], dns: ['a'] }],
    ['DirName:"CN=a, DNS:admin", URI:spiffe://x/y', { uris: ['spiffe://x/y'], dns: [] }],
    ['DirName:"CN=a,O=b", URI:"spiffe://x/y,z"', { uris: ['spiffe://x/y,z'], dns: [] }],
    ['DNS:a, nothing', undefined],
    ['DNS:a"b, URI:x', undefined],
    ['DNS:"a', undefined],
    [', DNS:a', undefined],
    ['DNS:a,DNS:b', undefined],
  ])('reads %j as %j', (subjectAltName, names) =>
    expect(parseCertificateNames({ subjectAltName })).toEqual(names),
  );
});

describe('selectIdentities', () => {
  it.each([
    ['the URI before DNS names', ['spiffe://x/Y'], ['a'], ['spiffe://x/Y']],
    ['each DNS name in lower case', [], ['A.Example', 'b'], ['a.example', 'b']],
    ['nothing for a DNS name that is a URI', [], ['spiffe://x/y'], []],
    ['nothing for a URI that is a DNS name', ['a.example'], ['b'], []],
    ['nothing for a URI that contains another', ['spiffe://x/y,URI=spiffe://x/z'], [], []],
    ['nothing for a name that becomes ASCII in lower case', [], ['\u212Aask.example'], []],
    ['nothing for two URIs', ['spiffe://x/y', 'spiffe://x/z'], ['a'], []],
  ])('returns %s', (_, uris, dns, identities) => expect(selectIdentities({ uris, dns })).toEqual(identities));
});
