import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { connect, type ConnectionOptions, createServer } from 'node:tls';
import { createCertificates } from '../../../test/harness/http/certificates.js';
import type { TlsSettings } from '../settings.js';
import { serverContextOptions } from './tls-context.js';

const host = '127.0.0.1';
const { ca, serverCertificate, serverKey } = createCertificates({ addresses: [host] });
const files = { cert: readFileSync(serverCertificate, 'utf8'), key: readFileSync(serverKey, 'utf8') };

/** Resolves with the version that the server and the client agree on, or with `refused`. */
async function negotiate(settings: Partial<TlsSettings>, options: ConnectionOptions): Promise<string | null> {
  const server = createServer(serverContextOptions(files, { ...files, ...settings }));
  server.on('secureConnection', (socket) => socket.on('error', () => undefined));
  await once(server.listen(0, host), 'listening');
  const { port } = server.address() as AddressInfo;
  const client = connect({ host, port, ca: readFileSync(ca), ...options });
  const version = await once(client, 'secureConnect').then(
    () => client.getProtocol(),
    () => 'refused',
  );
  client.destroy();
  server.close();
  return version;
}

describe('a server with the options of serverContextOptions', () => {
  it.each([
    [undefined, 'TLSv1.2', 'TLSv1.2'],
    ['1.2', 'TLSv1.2', 'TLSv1.2'],
    ['1.3', 'TLSv1.2', 'refused'],
    ['1.3', 'TLSv1.3', 'TLSv1.3'],
  ] as const)(
    'and min_version %s answers a client of %s with: %s',
    async (min_version, maxVersion, result) => {
      expect(await negotiate({ min_version }, { maxVersion })).toBe(result);
    },
  );

  it('refuses a cipher suite without authenticated encryption', async () => {
    expect(await negotiate({}, { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-SHA' })).toBe('refused');
  });
});
