import { stub } from '../../test/harness/stub.js';
import { maxHandshakeBytes } from './capacity.js';
import type * as files from './files/files.js';
import type { Settings } from './settings.js';

jest.mock('./files/files.js', () => ({
  ...jest.requireActual<typeof files>('./files/files.js'),
  openFilesLimit: () => undefined,
}));

it.each([
  [20, 'required', 'required', 16],
  [500, 'required', 'required', 47],
  [4_000, 'required', 'none', 94],
  [4_000, 'optional', 'required', 94],
  [4_000, 'optional', 'none', 375],
] as const)(
  'with %d connections, client_auth %s and authentication %s, handshakes get %d MiB',
  (connections, client_auth, authentication, mib) => {
    const settings = stub<Settings>({ limits: { connections }, tls: { client_auth }, authentication });
    expect(Math.round(maxHandshakeBytes(settings) / 2 ** 20)).toBe(mib);
  },
);
