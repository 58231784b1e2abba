import { readFileSync } from 'node:fs';
import { CertificateAuthority, createCertificates } from '../../../test/harness/http/certificates.js';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import { selectIdentities, parseCertificateNames, parseForwardedHeader } from './client-names.js';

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

describe('parseForwardedHeader', () => {
  it.each([
    ['By=spiffe://a;Hash=0a;Subject="CN=x, O=\\"y;z\\"";URI=spiffe://m/w', ['spiffe://m/w'], []],
    ['By=spiffe://a;URI=spiffe://m/w;DNS=a;DNS=b', ['spiffe://m/w'], ['a', 'b']],
    ['by=q;uri=spiffe://m/w', ['spiffe://m/w'], []],
    ['Hash=0a;URI=', [], []],
    ['URI="spiffe://m/w,1;2"', ['spiffe://m/w,1;2'], []],
    ['Subject="CN=a,URI=spiffe://forged";URI=spiffe://real', ['spiffe://real'], []],
    ['Subject="CN=a";URI="spiffe://m/w";DNS=a', ['spiffe://m/w'], ['a']],
    ['XCert=a;CertX=a;XURI=spiffe://forged;URIX=spiffe://forged;XDNS=forged;DNSX=forged', [], []],
  ])('reads %s', (header, uris, dns) => expect(parseForwardedHeader(header)).toEqual({ uris, dns }));

  it.each([
    '',
    ' ',
    'spiffe://m/w',
    'URI',
    'URI="spiffe://m/w',
    'URI=spiffe://m/w;',
    'URI=spiffe://m/w,',
    ',URI=spiffe://m/w',
    'URI=a"b;URI=c',
    'URI="a"b',
    'URI =a',
    'U\0RI=a',
    'URI=spiffe://forged;DNS=forged, By=x;URI=spiffe://real',
    'Hash=0a;URI=;DNS=a,URI=spiffe://forged',
    'Hash=0a;URI=;DNS=a;URI=spiffe://forged',
    'Hash=0a;DNS=a;URI=spiffe://forged',
    'Hash=0a;URI=;URI=spiffe://forged',
    'Hash=0a;URI=;DNS=forged;a=.example',
    'Hash=0a;Cert="-----BEGIN%20CERTIFICATE-----%0A";URI=spiffe://m/w',
    'Cert=%',
  ])('rejects %j', (header) => expect(parseForwardedHeader(header)).toBeUndefined());

  it('reads only the certificate if there is one, but none that a name contains', () => {
    const { clientCertificate } = createCertificates();
    const pair = `Cert="${encodeURIComponent(readFileSync(clientCertificate, 'utf8'))}"`;
    expect(parseForwardedHeader(`Hash=0a;${pair};URI=;DNS=a;DNS=forged`)).toEqual({
      uris: [],
      dns: ['client'],
    });
    expect(parseForwardedHeader(`Hash=0a;URI=;DNS=a;${pair}`)).toBeUndefined();
  });

  it('reads the names of each certificate, also from its cache', () => {
    // Ed25519 signatures have a fixed length, so the certificates have the same length and the same start.
    const root = CertificateAuthority.create(temporaryDirectory(), 'Root');
    const authority = root.issueAuthority('Clients', { keyType: 'ed25519' });
    const names = ['web-1', 'web-2', 'web-3'];
    const headers = names.map((name) => {
      const { certificate } = authority.issueClient(name);
      return `Hash=0a;Cert="${encodeURIComponent(readFileSync(certificate, 'utf8'))}"`;
    });
    const found = [...headers, ...headers].flatMap((header) => parseForwardedHeader(header)?.dns);
    expect(found).toEqual([...names, ...names]);
  });

  it('takes linear time', () => {
    const started = performance.now();
    // Ten times the maximum size of a header. Quadratic time would be half a minute.
    parseForwardedHeader('URI="' + '\\'.repeat(150_000));
    parseForwardedHeader(`${'a='.repeat(80_000)}"`);
    for (const start of ['URI=', 'URI="a"', '']) parseForwardedHeader(`${start}${' '.repeat(150_000)}"`);
    expect(performance.now() - started).toBeLessThan(1_000);
  });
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
