import { createPrivateKey, randomUUID } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import path from 'node:path';
import { temporaryDirectory } from '../system/temporary-directory.js';
import { CertificateAuthority, type KeyPair, type KeyType } from './certificates.js';

/** How an authority issues and writes its files. By default: ECDSA, PKCS#8, and a chain up to a root. */
interface Shape {
  commonName?: string;
  keyType?: KeyType;
  keyFormat?: 'pkcs1' | 'sec1';
  /** Whether only the intermediate authority is trusted, and not its root. */
  isRootless?: boolean;
  /** Whether the key and the certificates share a file. */
  isCombined?: boolean;
  /** Changes each PEM block. */
  rewrite?: (block: string) => string;
}

const SHAPES = {
  'ECDSA in PKCS#8': {},
  'ECDSA in SEC 1': { keyFormat: 'sec1' },
  'RSA in PKCS#8': { keyType: 'rsa' },
  'RSA in PKCS#1': { keyType: 'rsa', keyFormat: 'pkcs1' },
  Ed25519: { keyType: 'ed25519' },
  'no subject': { commonName: '' },
  'an intermediate authority alone': { isRootless: true },
  'key and certificates in one file': { isCombined: true },
  CRLF: { rewrite: (block) => block.replaceAll('\n', '\r\n') },
  'text between the blocks': {
    rewrite: (block) => `Bag Attributes\n    friendlyName: Zoë\n${block}\n# end\n`,
  },
} satisfies Record<string, Shape>;

/** The shapes with which every reader of certificates is tested. */
export const SHAPE_NAMES = Object.keys(SHAPES) as (keyof typeof SHAPES)[];

/** The paths of a certificate with its chain, and of its key. */
export type Identity = Record<'cert' | 'key', string>;

/** The paths of the files of one shape. Servers are named 127.0.0.1, and clients `app`. */
export interface ShapedFiles {
  ca: string;
  /** The same authorities as `ca`, in the form for `tls.client_ca`. */
  clientCa: string;
  server: Identity;
  client: Identity;
  /** The same names from an untrusted authority. It is a sibling if only the intermediate one is trusted. */
  stranger: { server: Identity; client: Identity };
}

export const APP_PERMISSIONS = { clients: { app: { may: ['read', 'write', 'delete'] } } };

export function createShape(name: keyof typeof SHAPES): ShapedFiles {
  const { commonName, keyType, keyFormat, isRootless, isCombined, rewrite = String }: Shape = SHAPES[name];
  const directory = temporaryDirectory();
  const join = (...files: string[]): string => {
    const joined = path.join(directory, randomUUID());
    writeFileSync(joined, files.map((file) => rewrite(readFileSync(file, 'utf8'))).join(''));
    return joined;
  };
  const identity = (issuer: CertificateAuthority, { certificate, key }: KeyPair): Identity => {
    const type = keyFormat ?? 'pkcs8';
    writeFileSync(key, createPrivateKey(readFileSync(key)).export({ type, format: 'pem' }));
    const cert = join(...(isCombined ? [key] : []), certificate, issuer.certificate);
    return { cert, key: isCombined ? cert : join(key) };
  };
  const client = (issuer: CertificateAuthority) =>
    identity(issuer, issuer.issueClient('app', commonName, { names: ['app'] }));
  const server = (issuer: CertificateAuthority) =>
    identity(issuer, issuer.issueServer('server', { commonName, addresses: ['127.0.0.1'] }));

  const root = CertificateAuthority.create(path.join(directory, 'root'), 'Root');
  const issuer = root.issueAuthority('Issuer', { keyType });
  const otherRoot = isRootless ? root : CertificateAuthority.create(path.join(directory, 'other'), 'Other');
  const stranger = otherRoot.issueAuthority('Stranger', { keyType });
  const chain = join(issuer.certificate, root.certificate);
  return {
    ca: isRootless ? issuer.certificate : chain,
    clientCa: isRootless ? issuer.withTrust({ trust: 'clientAuth' }) : chain,
    server: server(issuer),
    client: client(issuer),
    stranger: { server: server(stranger), client: client(stranger) },
  };
}

/** Replaces each path with the content of its file. */
export function readPems<Name extends string>(paths: Record<Name, string>): Record<Name, string> {
  const entries = Object.entries<string>(paths).map(([name, file]) => [name, readFileSync(file, 'utf8')]);
  return Object.fromEntries(entries) as Record<Name, string>;
}

/** Writes a session on a new connection. Resolves with the status, or `refused` if there is no response. */
export function postAs(url: string, identity: Identity): Promise<number | 'refused'> {
  const options = { method: 'POST', agent: false, rejectUnauthorized: false, ...readPems(identity) };
  return new Promise((resolve) => {
    request(url, options, (response) => resolve(response.resume().statusCode!))
      .on('error', () => resolve('refused'))
      .end('value');
  });
}
