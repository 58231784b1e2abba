import type {
  AuthorizationSettings,
  ClientSettings,
  Permission,
} from '../../config/authorization-settings.js';

/** The settings in `authorization`, by client identity. */
export class Permissions {
  private readonly byIdentity = new Map<string, ClientSettings>();
  /** For patterns that end in `*`: the text before it. The longest come first. */
  private readonly byPrefix: [prefix: string, client: ClientSettings][] = [];
  private readonly proxies: ReadonlySet<string>;

  constructor({ clients = {}, proxies = [] }: AuthorizationSettings = {}) {
    for (const [identity, client] of Object.entries(clients)) {
      if (identity.endsWith('*')) this.byPrefix.push([identity.slice(0, -1), client]);
      else this.byIdentity.set(normalize(identity), client);
    }
    this.byPrefix.sort(([a], [b]) => b.length - a.length);
    this.proxies = new Set(proxies.map(normalize));
  }

  /** An exact match wins over a pattern, and a longer pattern over a shorter one. */
  of(identity: string): ClientSettings | undefined {
    // A pattern matches no more than the rest of a path segment.
    const matches = ([prefix]: [string, ClientSettings]): boolean =>
      identity.startsWith(prefix) && !identity.includes('/', prefix.length);
    return this.byIdentity.get(identity) ?? this.byPrefix.find(matches)?.[1];
  }

  isProxy(identity: string): boolean {
    return this.proxies.has(identity);
  }
}

export interface RequestedSession {
  readonly key: string;
  readonly namespace: { readonly name: string };
}

export function isAllowed(
  { may, keys, namespaces }: ClientSettings,
  permission: Permission,
  session?: RequestedSession,
): boolean {
  if (!may.includes(permission)) return false;
  // A route without `:key` may read any session, so it is closed to clients that are limited to some.
  if (!session) return permission === 'metrics' || (!keys && !namespaces);
  const isOwnKey = keys?.some((prefix) => session.key.startsWith(prefix)) ?? true;
  return isOwnKey && (namespaces?.includes(session.namespace.name) ?? true);
}

/** The path of a URI is case-sensitive, a DNS name is not. */
function normalize(identity: string): string {
  return identity.includes('://') ? identity : identity.toLowerCase();
}
