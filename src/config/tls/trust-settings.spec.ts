import { parseTrustSettings } from './trust-settings.js';

const SERVER = '2b06010505070301';
const CLIENT = '2b06010505070302';
const parse = (hex: string) => parseTrustSettings(Buffer.from(hex.replaceAll(' ', ''), 'hex'));

// The bytes are those that `openssl x509` appends to a certificate.
it.each([
  ['no option', '', {}],
  ['-addtrust clientAuth', `300c 300a 0608${CLIENT}`, { trust: [CLIENT] }],
  ['-addtrust twice', `3016 3014 0608${SERVER} 0608${CLIENT}`, { trust: [SERVER, CLIENT] }],
  [
    '-addtrust and -addreject',
    `3018 300a 0608${SERVER} a00a 0608${CLIENT}`,
    { trust: [SERVER], reject: [CLIENT] },
  ],
  ['-setalias with the bytes of a list', `300e 0c0c 300a 0608${CLIENT}`, {}],
  ['a long alias', `3082013c 300a 0608${CLIENT} 0c82012c ${'61'.repeat(300)}`, { trust: [CLIENT] }],
])('reads the purposes after %s', (_, hex, purposes) => expect(parse(hex)).toEqual(purposes));

it('reads lists whose tags lack the bit "constructed", as OpenSSL does', () => {
  expect(parse(`3018 100a 0608${SERVER} 800a 0608${CLIENT}`)).toEqual({ trust: [SERVER], reject: [CLIENT] });
});

it.each([
  ['no length', '30'],
  ['an indefinite length', `3080 300a 0608${CLIENT} 0000`],
  ['incomplete content', `300d 300a 0608${CLIENT}`],
])('throws for %s', (_, hex) => expect(() => parse(hex)).toThrow());
