import {
  generateKeyPairSync,
  type KeyObject,
  type KeyPairKeyObjectResult,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { AsnParser, AsnSerializer, OctetString } from '@peculiar/asn1-schema';
import * as x509 from '@peculiar/asn1-x509';
import { temporaryDirectory } from '../system/temporary-directory.js';

/** The PEM files of a certificate and its private key. */
export interface KeyPair {
  certificate: string;
  key: string;
}

/** The names of a server. */
export interface ServerIdentity {
  names?: string[];
  addresses?: string[];
  /** Defaults to the first name or address. An empty text gives an empty subject. */
  commonName?: string;
}

export type KeyType = 'ec' | 'rsa' | 'ed25519';

/** The purposes of `openssl x509 -addtrust` and `-addreject`. */
export type Trust = Partial<Record<'trust' | 'reject', keyof typeof PURPOSES>>;

/** Options of a client certificate. */
export interface ClientIdentity {
  /** DNS names. Defaults to the common name. */
  names?: string[];
  uris?: string[];
  usage?: 'clientAuth' | 'serverAuth';
  /** Days until it expires. Negative for an expired certificate. */
  days?: number;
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

interface Request {
  commonName: string;
  subjects: Partial<x509.GeneralName>[];
  usage: 'clientAuth' | 'serverAuth';
  days?: number;
}

interface Content {
  commonName: string;
  publicKey: KeyObject;
  extensions: x509.Extension[];
  days: number;
}

const DAYS = 2;
const DAY_MS = 86_400_000;
const COMMON_NAME = '2.5.4.3';
/** The signature algorithm for each type of key. ECDSA and RSA use SHA-256. */
const ALGORITHMS = {
  ec: { algorithm: '1.2.840.10045.4.3.2' },
  rsa: { algorithm: '1.2.840.113549.1.1.11', parameters: null },
  ed25519: { algorithm: '1.3.101.112' },
};
const PURPOSES = {
  clientAuth: x509.id_kp_clientAuth,
  serverAuth: x509.id_kp_serverAuth,
  anyExtendedKeyUsage: x509.anyExtendedKeyUsage,
};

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

/** Issues certificates and revocation lists (RFC 5280) with P-256 keys by default. Needs no openssl. */
export class CertificateAuthority {
  readonly certificate: string;
  private readonly revoked: x509.RevokedCertificate[] = [];

  private constructor(
    private readonly directory: string,
    private readonly name: x509.Name,
    private readonly key: KeyObject,
    private readonly issuedKeyType: KeyType = 'ec',
  ) {
    this.certificate = path.join(directory, 'ca.pem');
  }

  /** Creates the directory with `ca.pem` and `ca.key`. With `rsaBits` the authority has an RSA key. */
  static create(directory: string, commonName: string, rsaBits?: number): CertificateAuthority {
    mkdirSync(directory, { recursive: true });
    const { publicKey, privateKey } =
      rsaBits === undefined ? generateKeys('ec') : generateKeyPairSync('rsa', { modulusLength: rsaBits });
    const authority = new CertificateAuthority(directory, nameOf(commonName), privateKey);
    const extensions = [extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: true }))];
    authority.write(authority.certificate, { commonName, publicKey, extensions, days: DAYS });
    writeKey(path.join(directory, 'ca.key'), privateKey);
    return authority;
  }

  /** Creates an intermediate authority. `keyType` applies to its own key and to the keys that it issues. */
  issueAuthority(
    commonName: string,
    { days = DAYS, keyType = 'ec' }: { days?: number; keyType?: KeyType } = {},
  ): CertificateAuthority {
    const { publicKey, privateKey } = generateKeys(keyType);
    const directory = mkdtempSync(path.join(this.directory, 'intermediate-'));
    const authority = new CertificateAuthority(directory, nameOf(commonName), privateKey, keyType);
    const extensions = [extension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: true }))];
    this.write(authority.certificate, { commonName, publicKey, extensions, days });
    return authority;
  }

  /** Writes the authority as a `TRUSTED CERTIFICATE`, as `openssl x509 -trustout` does. Returns the path. */
  withTrust({ trust, reject }: Trust): string {
    const list = (tag: number, purpose?: keyof typeof PURPOSES): number[] => {
      if (!purpose) return [];
      const sequence = AsnSerializer.serialize(new x509.ExtendedKeyUsage([PURPOSES[purpose]]));
      return [tag, ...new Uint8Array(sequence).subarray(1)];
    };
    // OpenSSL's X509_CERT_AUX: a SEQUENCE (0x30) with the trusted purposes, and the rejected ones in [0].
    const lists = [...list(0x30, trust), ...list(0xa0, reject)];
    const { raw } = new X509Certificate(readFileSync(this.certificate));
    const file = path.join(this.directory, `trust-${trust}-reject-${reject}.pem`);
    writePem(file, 'TRUSTED CERTIFICATE', Uint8Array.from([...raw, 0x30, lists.length, ...lists]).buffer);
    return file;
  }

  issueServer(file: string, identity: ServerIdentity): KeyPair {
    const { names = [], addresses = [], commonName = names[0] ?? addresses[0] ?? 'server' } = identity;
    const subjects = [
      ...names.map((dNSName) => ({ dNSName })),
      ...addresses.map((iPAddress) => ({ iPAddress })),
    ];
    return this.issue(file, { commonName, subjects, usage: 'serverAuth' });
  }

  issueClient(
    file: string,
    commonName = file,
    { names = [commonName], uris = [], usage = 'clientAuth', days }: ClientIdentity = {},
  ): KeyPair {
    const subjects = [
      ...names.map((dNSName) => ({ dNSName })),
      ...uris.map((uniformResourceIdentifier) => ({ uniformResourceIdentifier })),
    ];
    return this.issue(file, { commonName, subjects, usage, days });
  }

  /** Writes a list of all revoked certificates and returns its path. */
  revocationList(file: string, days = DAYS): string {
    const { notBefore, notAfter } = validity(days);
    const tbsCertList = new x509.TBSCertList({
      version: x509.Version.v2,
      signature: this.algorithm,
      issuer: this.name,
      thisUpdate: new x509.Time(notBefore),
      nextUpdate: new x509.Time(notAfter),
      // An empty list must be absent (RFC 5280 section 5.1.2.6).
      ...(this.revoked.length > 0 && { revokedCertificates: this.revoked }),
    });
    const signature = this.sign(tbsCertList);
    const list = new x509.CertificateList({ tbsCertList, signatureAlgorithm: this.algorithm, signature });
    const at = path.join(this.directory, `${file}.crl`);
    writePem(at, 'X509 CRL', AsnSerializer.serialize(list));
    return at;
  }

  revoke({ certificate }: KeyPair | CertificateAuthority, entries = 1): void {
    const { raw } = new X509Certificate(readFileSync(certificate));
    const { tbsCertificate } = AsnParser.parse(raw, x509.Certificate);
    const userCertificate = tbsCertificate.serialNumber;
    const revocationDate = new x509.Time(Date.now() - DAY_MS);
    const entry = new x509.RevokedCertificate({ userCertificate, revocationDate });
    this.revoked.push(...Array.from({ length: entries }, () => entry));
  }

  private issue(file: string, { commonName, subjects, usage, days = DAYS }: Request): KeyPair {
    const at = (extension: string) => path.join(this.directory, `${file}.${extension}`);
    const { publicKey, privateKey } = generateKeys(this.issuedKeyType);
    const extensions = [extension(x509.id_ce_extKeyUsage, new x509.ExtendedKeyUsage([PURPOSES[usage]]))];
    if (subjects.length > 0) {
      const names = new x509.SubjectAlternativeName(subjects.map((name) => new x509.GeneralName(name)));
      // Without a subject, the names are critical (RFC 5280 section 4.2.1.6).
      extensions.push(extension(x509.id_ce_subjectAltName, names, commonName === ''));
    }
    this.write(at('pem'), { commonName, publicKey, extensions, days });
    writeKey(at('key'), privateKey);
    return { certificate: at('pem'), key: at('key') };
  }

  private write(file: string, { commonName, publicKey, extensions, days }: Content): void {
    const publicKeyInfo = publicKey.export({ type: 'spki', format: 'der' });
    const tbsCertificate = new x509.TBSCertificate({
      version: x509.Version.v3,
      // The first byte keeps the ASN.1 integer positive.
      serialNumber: Uint8Array.from([1, ...randomBytes(15)]).buffer,
      signature: this.algorithm,
      issuer: this.name,
      validity: new x509.Validity(validity(days)),
      subject: nameOf(commonName),
      subjectPublicKeyInfo: AsnParser.parse(publicKeyInfo, x509.SubjectPublicKeyInfo),
      extensions: new x509.Extensions(extensions),
    });
    const signatureValue = this.sign(tbsCertificate);
    const signatureAlgorithm = this.algorithm;
    writePem(
      file,
      'CERTIFICATE',
      AsnSerializer.serialize(new x509.Certificate({ tbsCertificate, signatureAlgorithm, signatureValue })),
    );
  }

  private get algorithm(): x509.AlgorithmIdentifier {
    return new x509.AlgorithmIdentifier(ALGORITHMS[this.key.asymmetricKeyType as KeyType]);
  }

  private sign(content: x509.TBSCertificate | x509.TBSCertList): ArrayBuffer {
    const hash = this.key.asymmetricKeyType === 'ed25519' ? null : 'sha256';
    const signature = sign(hash, Buffer.from(AsnSerializer.serialize(content)), this.key);
    return Uint8Array.from(signature).buffer;
  }
}

function generateKeys(type: KeyType): KeyPairKeyObjectResult {
  if (type === 'rsa') return generateKeyPairSync('rsa', { modulusLength: 2048 });
  if (type === 'ed25519') return generateKeyPairSync('ed25519');
  return generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
}

function nameOf(commonName: string): x509.Name {
  if (commonName === '') return new x509.Name([]);
  const value = new x509.AttributeValue({ utf8String: commonName });
  const attribute = new x509.AttributeTypeAndValue({ type: COMMON_NAME, value });
  return new x509.Name([new x509.RelativeDistinguishedName([attribute])]);
}

function extension(extnID: string, value: unknown, critical = false): x509.Extension {
  return new x509.Extension({ extnID, critical, extnValue: new OctetString(AsnSerializer.serialize(value)) });
}

/** Begins 30 days earlier, so that a certificate with few days left is due for renewal. */
function validity(days: number): { notBefore: Date; notAfter: Date } {
  const at = (offset: number) => new Date(Date.now() + offset * DAY_MS);
  return { notBefore: at(Math.min(days, 0) - 30), notAfter: at(days) };
}

/** Writes PKCS#8, which Cassandra's PEMBasedSslContextFactory requires. */
function writeKey(file: string, key: KeyObject): void {
  writeFileSync(file, key.export({ type: 'pkcs8', format: 'pem' }));
}

function writePem(file: string, label: string, der: ArrayBuffer): void {
  const base64 = Buffer.from(der).toString('base64');
  const lines = base64.match(/.{1,64}/g) ?? [];
  writeFileSync(file, [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ''].join('\n'));
}

function writeKeystore(server: KeyPair, authority: CertificateAuthority): string {
  const keystore = path.join(path.dirname(server.key), 'keystore.pem');
  const parts = [server.key, server.certificate, authority.certificate];
  writeFileSync(keystore, parts.map((file) => readFileSync(file, 'utf8')).join(''));
  return keystore;
}
