import { randomUUID } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { TlsSettings } from '../../../src/config/settings.js';
import { temporaryDirectory } from '../system/temporary-directory.js';
import { CertificateAuthority } from './certificates.js';

/** An authority, or the path of a certificate. */
type Part = CertificateAuthority | string;
/** The issuer of the server's certificate, and what follows that certificate in `tls.cert`. */
type Served = [issuer: CertificateAuthority, ...appended: Part[]];

/** A change of `tls.cert` at a site. */
export interface Renewal {
  before: Served;
  after: Served;
  /** The authorities that the clients trust. */
  trusted: Part[];
  clientCa?: Part[];
  /** The start of the fault, if the clients refuse the new file and Kask therefore has to. */
  fault?: string;
}

const directory = temporaryDirectory();

/** Returns the path of a new file with these certificates. */
export function joinCertificates(parts: Part[]): string {
  const file = path.join(directory, randomUUID());
  const pems = parts.map((part) => readFileSync(typeof part === 'string' ? part : part.certificate));
  writeFileSync(file, Buffer.concat(pems));
  return file;
}

/** Issues a certificate for 127.0.0.1, and returns the section `tls` for it. */
export function tlsSettingsFor([issuer, ...appended]: Served, clientCa?: Part[]): TlsSettings {
  const { certificate, key } = issuer.issueServer(randomUUID(), { addresses: ['127.0.0.1'] });
  const identity = { cert: joinCertificates([certificate, ...appended]), key };
  return clientCa
    ? { ...identity, client_ca: joinCertificates(clientCa), client_auth: 'optional' }
    : identity;
}

/** Returns renewals by their descriptions. With `hasKeyIds`, each certificate names the key of its issuer. */
export function chainRenewals(hasKeyIds: boolean): [string, Renewal][] {
  const createRoot = (name: string) =>
    CertificateAuthority[hasKeyIds ? 'createWithKeyIds' : 'create'](path.join(directory, randomUUID()), name);
  const [root, newRoot] = [createRoot('Root'), createRoot('New root')];
  const [ca, namesake, sibling] = [
    root.issueAuthority('CA'),
    root.issueAuthority('CA'),
    root.issueAuthority('Sibling'),
  ];
  const [lower, newCa] = [ca.issueAuthority('Lower'), newRoot.issueAuthority('New CA')];
  const [expired, early] = [root.certify(ca, { days: -1 }), root.certify(ca, { days: 2, beginsInDays: 1 })];
  const crossSigned = root.certify(newRoot, { days: 2 });
  const marked = ca.withTrust({ trust: 'clientAuth' });
  const usual: Omit<Renewal, 'after'> = { before: [ca, ca], trusted: [root] };
  const direct: Omit<Renewal, 'after'> = { before: [root], trusted: [root] };
  const twoLevels: Omit<Renewal, 'after'> = { before: [lower, lower, ca], trusted: [root] };
  const [rekeyed, newLower] = [namesake.issueAuthority('Lower'), sibling.issueAuthority('New lower')];
  const [lacks, has] = ['lacks the certificate of', 'has a certificate of CN=CA that'];

  return Object.entries<Renewal>({
    'the same chain': { ...usual, after: [ca, ca] },
    'the root appended': { ...usual, after: [ca, ca, root] },
    'the root left out': { ...usual, before: [ca, ca, root], after: [ca, ca] },
    'the root before the intermediate': { ...usual, after: [ca, root, ca] },
    'two intermediates in the wrong order': { ...usual, after: [lower, ca, lower] },
    'an unrelated certificate in the chain': { ...usual, after: [ca, newCa, ca] },
    'an expired and a valid copy of the intermediate': { ...usual, after: [ca, expired, ca] },
    'two new intermediates': { ...twoLevels, after: [newLower, newLower, sibling] },
    'one intermediate in place of two': { ...twoLevels, after: [sibling, sibling] },
    'the intermediate of a new authority twice': {
      ...usual,
      after: [newCa, newCa, newCa],
      trusted: [root, newRoot],
    },
    'a new intermediate': { ...usual, after: [sibling, sibling] },
    'a new key of the intermediate': { ...usual, after: [namesake, namesake] },
    'a certificate from the root itself': { ...usual, after: [root] },
    'no chain below a root': { ...direct, after: [root] },
    'no chain any more below a root': { ...direct, before: [root, root], after: [root] },
    'a needless intermediate below a root': { ...direct, after: [root, ca] },
    'a first intermediate': { ...direct, after: [ca, ca] },
    'no chain, for clients that trust the intermediate': { before: [ca], after: [ca], trusted: [ca] },
    'no chain, for clients that trust a new intermediate': {
      before: [ca],
      after: [sibling],
      trusted: [ca, sibling],
    },
    'the intermediate only in client_ca': { ...usual, after: [ca], clientCa: [root, ca] },
    'the intermediate only in client_ca, marked as trusted': { ...usual, after: [ca], clientCa: [marked] },
    'a cross-signed new root': { ...usual, after: [newCa, newCa, crossSigned] },
    'an expired cross-signature': {
      before: [newCa, newCa, crossSigned],
      after: [newCa, newCa, root.certify(newRoot, { days: -1 })],
      trusted: [newRoot],
      clientCa: [newRoot],
    },
    'a new root in place of its cross-signature': {
      before: [newCa, newCa, crossSigned],
      after: [newCa, newCa, newRoot],
      trusted: [newRoot],
    },
    'a new authority': { ...usual, after: [newCa, newCa], trusted: [root, newRoot] },
    'a new root, without a chain as before': { ...direct, after: [newRoot], trusted: [root, newRoot] },
    'a new root that is appended': { ...usual, after: [newRoot, newRoot], trusted: [root, newRoot] },
    'a new root that is in client_ca': {
      ...usual,
      after: [newRoot],
      trusted: [root, newRoot],
      clientCa: [root, newRoot],
    },

    'no intermediate': { ...usual, after: [ca], fault: `${lacks} CN=CA,` },
    'no intermediate, and the root in client_ca': {
      ...usual,
      after: [ca],
      clientCa: [root],
      fault: `${lacks} CN=CA,`,
    },
    'the root in place of the intermediate': { ...usual, after: [ca, root], fault: `${lacks} CN=CA,` },
    'the root in place of the intermediate, which is in client_ca': {
      ...usual,
      after: [ca, root],
      clientCa: [root, ca],
      fault: `${lacks} CN=CA,`,
    },
    'an intermediate with trust settings': { ...usual, after: [ca, marked], fault: `${lacks} CN=CA,` },
    'no new intermediate': { ...usual, after: [sibling], fault: `${lacks} CN=Sibling,` },
    'the previous intermediate': { ...usual, after: [sibling, ca], fault: `${lacks} CN=Sibling,` },
    'the previous key of the intermediate': {
      ...usual,
      after: [namesake, ca],
      fault: `${has} has another key`,
    },
    'an expired intermediate': { ...usual, after: [ca, expired], fault: `${has} expired on` },
    'an intermediate that is not valid yet': {
      ...usual,
      after: [ca, early],
      fault: `${has} is not valid before`,
    },
    'only the lower of two new intermediates': {
      ...twoLevels,
      after: [newLower, newLower],
      fault: `${lacks} CN=Sibling,`,
    },
    'a new lower intermediate with the previous upper one': {
      ...twoLevels,
      before: [lower, lower, ca, root],
      after: [newLower, newLower, ca, root],
      fault: `${lacks} CN=Sibling,`,
    },
    'the previous key of the upper intermediate': {
      ...twoLevels,
      after: [rekeyed, rekeyed, ca],
      fault: `${has} has another key`,
    },
    'a new upper intermediate that has expired': {
      ...usual,
      after: [newLower, newLower, root.certify(sibling, { days: -1 })],
      fault: 'has a certificate of CN=Sibling that expired on',
    },
    'only the lower of two intermediates': {
      ...twoLevels,
      after: [lower, lower],
      fault: `${lacks} CN=CA, which has issued CN=Lower`,
    },
    'no first intermediate': { ...direct, after: [ca], clientCa: [root], fault: `${lacks} CN=CA,` },
    'a wrong first intermediate': { ...direct, after: [ca, sibling], fault: `${lacks} CN=CA,` },
    'a new authority without its intermediate': {
      ...usual,
      after: [newCa],
      trusted: [root, newRoot],
      clientCa: [root, newRoot],
      fault: `${lacks} CN=New CA,`,
    },
    'both keys of the intermediate, the wrong one first': {
      ...usual,
      after: [namesake, ca, namesake],
      fault: hasKeyIds ? undefined : `${has} has another key`,
    },
  });
}
