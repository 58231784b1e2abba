import type { TlsSettings } from '../settings.js';
import { checkOpenssl } from './openssl-release.js';

const tlsWith = (client_auth?: TlsSettings['client_auth']) => ({ client_auth }) as TlsSettings;

it.each([
  ['3.0.15+quic', 1],
  ['3.0.19', 1],
  ['3.5.8', 1],
  ['3.5.9', 0],
  ['3.5.10', 0],
])('with OpenSSL %s, a server that asks for certificates gets %i warnings', (release, warnings) => {
  for (const mode of ['optional', 'required'] as const)
    expect(checkOpenssl(tlsWith(mode), release)).toHaveLength(warnings);
});

it.each([undefined, tlsWith(), tlsWith('none')])('a server with the tls %j gets no warning', (tls) => {
  expect(checkOpenssl(tls, '3.0.19')).toEqual([]);
});
