import { readFileSync } from 'node:fs';
import { temporaryDirectory } from '../system/temporary-directory.js';
import { CertificateAuthority, type Terms } from './certificates.js';

const authority = CertificateAuthority.create(temporaryDirectory(), 'Clients of a proxy');

/** Returns a pair of `x-forwarded-client-cert` with the content of PEM files, as Envoy writes it. */
export function pemPair(key: 'Cert' | 'Chain', ...files: string[]): string {
  return `${key}="${encodeURIComponent(files.map((file) => readFileSync(file, 'utf8')).join(''))}"`;
}

/** Returns `x-forwarded-client-cert` with a new certificate for a URI or a DNS name. */
export function forwardedAs(identity: string, terms: Terms = {}): string {
  const names = identity.includes(':') ? { names: [], uris: [identity] } : { names: [identity] };
  return `Hash=0a;${pemPair('Cert', authority.issueClient('client', 'client', { ...names, ...terms }).certificate)}`;
}
