import { isIdentity, isIdentityPattern } from '../addresses.js';
import { keyPatterns } from '../namespaces/key-pattern.js';
import { IsNamedSections, IsTextList } from '../reader/schema.js';

const PERMISSIONS = ['read', 'write', 'delete', 'metrics'] as const;
export type Permission = (typeof PERMISSIONS)[number];

export class ClientSettings {
  /** Permissions of this client. */
  @IsTextList({
    expected: `a list of ${PERMISSIONS.join(', ')}`,
    accepts: (text) => PERMISSIONS.some((permission) => permission === text),
    canBeEmpty: true,
  })
  may: Permission[] = [];

  /** Namespaces that this client may access. Default: every namespace. */
  @IsTextList({ expected: 'a list of names in `namespaces`, and `other`', canBeEmpty: true })
  namespaces?: string[];

  /** Session keys that this client may access. Default: every key. */
  @IsTextList({ ...keyPatterns, canBeEmpty: true })
  keys?: string[];
}

export class AuthorizationSettings {
  /** Clients by identity, with their permissions. */
  @IsNamedSections(ClientSettings, {
    expected: 'a DNS name or a URI, which may end in `*`',
    accepts: isIdentityPattern,
  })
  clients?: Record<string, ClientSettings>;

  /**
   * Proxies whose `x-forwarded-client-cert` is trusted, by the name in their client certificate. With `tls`,
   * Kask trusts no other proxy, not even on loopback. Without `tls`, it trusts every connection from loopback
   * or a Unix socket instead.
   */
  @IsTextList({ expected: 'a list of DNS names and URIs', accepts: isIdentity })
  proxies?: string[];
}
