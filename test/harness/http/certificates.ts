import {
  createHash,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { temporaryDirectory } from '../system/temporary-directory.js';
import { element, objectIdentifier, sequence, TAGS, TRUE, utcTime } from './der.js';

/** The PEM files of a certificate and its private key. */
export interface KeyPair {
  certificate: string;
  key: string;
}

/** What a certificate may be used for, and when. */
export interface Terms {
  /** The extended key usage, or `none` to omit that extension. Defaults to that of a server or a client. */
  usage?: keyof typeof PURPOSES | 'none';
  /** Days until it expires. Negative for an expired certificate. */
  days?: number;
  /** Days until it becomes valid. By default, it has begun a month ago. */
  beginsInDays?: number;
}

/** Options of a server certificate. */
export interface ServerIdentity extends Terms {
  names?: string[];
  /** IPv4 addresses. */
  addresses?: string[];
  /** Defaults to the first name or address. An empty text gives an empty subject. */
  commonName?: string;
}

export type KeyType = 'ec' | 'rsa' | 'ed25519';

/** The purposes of `openssl x509 -addtrust` and `-addreject`. */
export type Trust = Partial<Record<'trust' | 'reject', Purpose | Purpose[]>>;
type Purpose = keyof typeof PURPOSES;

/** Options of a client certificate. */
export interface ClientIdentity extends Terms {
  /** DNS names. Defaults to the common name. */
  names?: string[];
  uris?: string[];
  /** The field that gets an object identifier that is too long for OpenSSL to print. */
  unprintable?: 'subject' | 'usage';
}

/** Paths of PEM files in one directory. */
export interface Certificates {
  directory: string;
  ca: string;
  serverCertificate: string;
  serverKey: string;
  /** Key, certificate and CA in one file, as Cassandra's PEMBasedSslContextFactory reads it. */
  keystore: string;
  clientCertificate: string;
  clientKey: string;
  /** A CA that the server does not trust, and a client certificate issued by it. */
  strangerCa: string;
  strangerCertificate: string;
  strangerKey: string;
}

interface Request extends Terms, Pick<ClientIdentity, 'unprintable'> {
  commonName: string;
  subjects: Buffer[];
  usage: NonNullable<Terms['usage']>;
}

interface Content extends Pick<Terms, 'beginsInDays'> {
  commonName: string;
  /** The type of the attribute that has `commonName`. */
  nameType?: string;
  publicKey: KeyObject;
  extensions: Buffer[];
  days: number;
}

const DAYS = 2;
const DAY_MS = 86_400_000;
const COMMON_NAME = '2.5.4.3';
const UNPRINTABLE = `1.2${'.1'.repeat(700)}`;
/** The signature algorithm for each type of key. ECDSA and RSA use SHA-256. */
const ALGORITHMS = {
  ec: sequence(objectIdentifier('1.2.840.10045.4.3.2')),
  rsa: sequence(objectIdentifier('1.2.840.113549.1.1.11'), element(TAGS.null)),
  ed25519: sequence(objectIdentifier('1.3.101.112')),
};
const PURPOSES = {
  clientAuth: objectIdentifier('1.3.6.1.5.5.7.3.2'),
  serverAuth: objectIdentifier('1.3.6.1.5.5.7.3.1'),
  anyExtendedKeyUsage: objectIdentifier('2.5.29.37.0'),
};
const EXTENSIONS = {
  subjectKeyIdentifier: '2.5.29.14',
  authorityKeyIdentifier: '2.5.29.35',
  subjectAltName: '2.5.29.17',
  basicConstraints: '2.5.29.19',
  extKeyUsage: '2.5.29.37',
};
/** The tags of the subject alternative names (RFC 5280 section 4.2.1.6). */
const NAME_TAGS = { dns: 0x82, uri: 0x86, address: 0x87 };
/** The fields `[0]` and `[3]` of a certificate (RFC 5280 section 4.1). */
const VERSION_3 = element(0xa0, element(TAGS.integer, Buffer.of(2)));
const EXTENSIONS_TAG = 0xa3;
const IS_AUTHORITY = extension('basicConstraints', sequence(TRUE));

/** Writes certificates to a new temporary directory. */
export function createCertificates(server: ServerIdentity = {}): Certificates {
  const folder = temporaryDirectory();
  const authority = CertificateAuthority.create(path.join(folder, 'ca'), 'Kask test CA');
  const stranger = CertificateAuthority.create(path.join(folder, 'stranger'), 'Unrelated CA');
  const serverPair = authority.issueServer('server', server);
  const clientPair = authority.issueClient('client');
  const strangerPair = stranger.issueClient('client');
  return {
    directory: folder,
    ca: authority.certificate,
    serverCertificate: serverPair.certificate,
    serverKey: serverPair.key,
    keystore: writeKeystore(serverPair, authority),
    clientCertificate: clientPair.certificate,
    clientKey: clientPair.key,
    strangerCa: stranger.certificate,
    strangerCertificate: strangerPair.certificate,
    strangerKey: strangerPair.key,
  };
}

/** Issues certificates (RFC 5280) with P-256 keys by default. Needs no openssl. */
export class CertificateAuthority {
  readonly certificate: string;

  private constructor(
    private readonly directory: string,
    private readonly commonName: string,
    private readonly key: KeyObject,
    private readonly issues: { keyType?: KeyType; hasKeyIds?: boolean } = {},
  ) {
    this.certificate = path.join(directory, 'ca.pem');
  }

  /** Creates the directory with `ca.pem` and `ca.key`. With `rsaBits` the authority has an RSA key. */
  static create(directory: string, commonName: string, rsaBits?: number): CertificateAuthority {
    mkdirSync(directory, { recursive: true });
    const { publicKey, privateKey } =
      rsaBits === undefined ? generateKeys('ec') : generateKeyPairSync('rsa', { modulusLength: rsaBits });
    const authority = new CertificateAuthority(directory, commonName, privateKey);
    authority.write(authority.certificate, { commonName, publicKey, extensions: [IS_AUTHORITY], days: DAYS });
    writeKey(path.join(directory, 'ca.key'), privateKey);
    return authority;
  }

  /** Like `create`, but all certificates below this root name their own key and that of their issuer. */
  static createWithKeyIds(directory: string, commonName: string): CertificateAuthority {
    const { key } = CertificateAuthority.create(directory, commonName);
    const authority = new CertificateAuthority(directory, commonName, key, { hasKeyIds: true });
    copyFileSync(authority.certify(authority, { days: DAYS }), authority.certificate);
    return authority;
  }

  /** The identifier of its key, as OpenSSL prints it. */
  get keyId(): string {
    const bytes = [...keyIdOf(createPublicKey(this.key))];
    return bytes.map((byte) => byte.toString(16).padStart(2, '0').toUpperCase()).join(':');
  }

  /** Creates an intermediate authority. `keyType` applies to its own key and to the keys that it issues. */
  issueAuthority(
    commonName: string,
    { days = DAYS, keyType = 'ec' }: { days?: number; keyType?: KeyType } = {},
  ): CertificateAuthority {
    const { publicKey, privateKey } = generateKeys(keyType);
    const directory = mkdtempSync(path.join(this.directory, 'intermediate-'));
    const authority = new CertificateAuthority(directory, commonName, privateKey, {
      ...this.issues,
      keyType,
    });
    this.write(authority.certificate, { commonName, publicKey, extensions: [IS_AUTHORITY], days });
    return authority;
  }

  /** Issues another certificate for the name and key of an authority, as a renewal does. Returns the path. */
  certify(
    { commonName, key }: CertificateAuthority,
    { uri, ...period }: { days: number; beginsInDays?: number; uri?: string },
  ): string {
    const file = path.join(mkdtempSync(path.join(this.directory, 'certified-')), 'ca.pem');
    const publicKey = createPublicKey(key);
    const names = uri
      ? [extension('subjectAltName', sequence(element(NAME_TAGS.uri, Buffer.from(uri))))]
      : [];
    this.write(file, { commonName, publicKey, extensions: [IS_AUTHORITY, ...names], ...period });
    return file;
  }

  /** Writes the authority as a `TRUSTED CERTIFICATE`, as `openssl x509 -trustout` does. Returns the path. */
  withTrust({ trust, reject }: Trust): string {
    const list = (tag: number, purposes?: Purpose | Purpose[]) =>
      purposes ? [element(tag, ...[purposes].flat().map((each) => PURPOSES[each]))] : [];
    // OpenSSL's X509_CERT_AUX: a SEQUENCE with the trusted purposes, and the rejected ones in [0].
    const settings = sequence(...list(TAGS.sequence, trust), ...list(0xa0, reject));
    const { raw } = new X509Certificate(readFileSync(this.certificate));
    const file = path.join(this.directory, `trust-${String(trust)}-reject-${String(reject)}.pem`);
    writePem(file, 'TRUSTED CERTIFICATE', Buffer.concat([raw, settings]));
    return file;
  }

  issueServer(file: string, identity: ServerIdentity): KeyPair {
    const { names = [], addresses = [], commonName = names[0] ?? addresses[0] ?? 'server' } = identity;
    const subjects = [
      ...names.map((name) => element(NAME_TAGS.dns, Buffer.from(name, 'latin1'))),
      ...addresses.map((address) => element(NAME_TAGS.address, Buffer.from(address.split('.').map(Number)))),
    ];
    return this.issue(file, { usage: 'serverAuth', ...identity, commonName, subjects });
  }

  issueClient(
    file: string,
    commonName = file,
    { names = [commonName], uris = [], usage = 'clientAuth', ...more }: ClientIdentity = {},
  ): KeyPair {
    const subjects = [
      ...names.map((name) => element(NAME_TAGS.dns, Buffer.from(name, 'latin1'))),
      ...uris.map((uri) => element(NAME_TAGS.uri, Buffer.from(uri, 'latin1'))),
    ];
    return this.issue(file, { commonName, subjects, usage, ...more });
  }

  private issue(file: string, request: Request): KeyPair {
    const { commonName, subjects, usage, days = DAYS, beginsInDays, unprintable } = request;
    const at = (extension: string) => path.join(this.directory, `${file}.${extension}`);
    const { publicKey, privateKey } = generateKeys(this.issues.keyType ?? 'ec');
    const others = unprintable === 'usage' ? [objectIdentifier(UNPRINTABLE)] : [];
    const extensions =
      usage === 'none' ? [] : [extension('extKeyUsage', sequence(PURPOSES[usage], ...others))];
    // Without a subject, the names are critical (RFC 5280 section 4.2.1.6).
    if (subjects.length > 0)
      extensions.push(extension('subjectAltName', sequence(...subjects), commonName === ''));
    const nameType = unprintable === 'subject' ? UNPRINTABLE : COMMON_NAME;
    this.write(at('pem'), { commonName, nameType, publicKey, extensions, days, beginsInDays });
    writeKey(at('key'), privateKey);
    return { certificate: at('pem'), key: at('key') };
  }

  private write(file: string, { commonName, nameType, publicKey, extensions, ...period }: Content): void {
    const keyType = this.key.asymmetricKeyType as KeyType;
    // The first byte keeps the ASN.1 integer positive.
    const serialNumber = element(TAGS.integer, Buffer.of(1), randomBytes(15));
    const keyIds = this.issues.hasKeyIds ? keyIdExtensions(publicKey, createPublicKey(this.key)) : [];
    const content = sequence(
      VERSION_3,
      serialNumber,
      ALGORITHMS[keyType],
      nameOf(this.commonName),
      validity(period),
      nameOf(commonName, nameType),
      publicKey.export({ type: 'spki', format: 'der' }),
      element(EXTENSIONS_TAG, sequence(...extensions, ...keyIds)),
    );
    const signature = sign(keyType === 'ed25519' ? null : 'sha256', content, this.key);
    // A bit string begins with the number of its unused bits.
    const bits = element(TAGS.bitString, Buffer.of(0), signature);
    writePem(file, 'CERTIFICATE', sequence(content, ALGORITHMS[keyType], bits));
  }
}

function generateKeys(type: KeyType): { publicKey: KeyObject; privateKey: KeyObject } {
  if (type === 'rsa') return generateKeyPairSync('rsa', { modulusLength: 2048 });
  if (type === 'ed25519') return generateKeyPairSync('ed25519');
  return generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
}

function keyIdOf(publicKey: KeyObject): Buffer {
  return createHash('sha1')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest();
}

function keyIdExtensions(subject: KeyObject, issuer: KeyObject): Buffer[] {
  return [
    extension('subjectKeyIdentifier', element(TAGS.octetString, keyIdOf(subject))),
    extension('authorityKeyIdentifier', sequence(element(0x80, keyIdOf(issuer)))),
  ];
}

function nameOf(commonName: string, type = COMMON_NAME): Buffer {
  if (commonName === '') return sequence();
  const value = element(TAGS.utf8String, Buffer.from(commonName));
  return sequence(element(TAGS.set, sequence(objectIdentifier(type), value)));
}

function extension(name: keyof typeof EXTENSIONS, value: Buffer, isCritical = false): Buffer {
  const critical = isCritical ? [TRUE] : [];
  return sequence(objectIdentifier(EXTENSIONS[name]), ...critical, element(TAGS.octetString, value));
}

/** By default, begins 30 days earlier, so that a certificate with few days left is due for renewal. */
function validity({
  days,
  beginsInDays = Math.min(days, 0) - 30,
}: Pick<Content, 'days' | 'beginsInDays'>): Buffer {
  const at = (offset: number) => utcTime(new Date(Date.now() + offset * DAY_MS));
  return sequence(at(beginsInDays), at(days));
}

/** Writes PKCS#8, which Cassandra's PEMBasedSslContextFactory requires. */
function writeKey(file: string, key: KeyObject): void {
  writeFileSync(file, key.export({ type: 'pkcs8', format: 'pem' }));
}

function writePem(file: string, label: string, der: Buffer): void {
  const base64 = der.toString('base64');
  const lines = base64.match(/.{1,64}/g) ?? [];
  writeFileSync(file, [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ''].join('\n'));
}

function writeKeystore(server: KeyPair, authority: CertificateAuthority): string {
  const keystore = path.join(path.dirname(server.key), 'keystore.pem');
  const parts = [server.key, server.certificate, authority.certificate];
  writeFileSync(keystore, parts.map((file) => readFileSync(file, 'utf8')).join(''));
  return keystore;
}
