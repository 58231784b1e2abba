import { fetchHelm, lint, notes, render } from '../../harness/kubernetes/helm.js';

// Downloads Helm the first time.
beforeAll(fetchHelm, 300_000);

const variables = (values: Record<string, string | object>) => ({
  env: Object.entries(values).map(([name, value]) =>
    typeof value === 'string' ? { name, value } : { name, valueFrom: value },
  ),
});
const FROM_SECRET = { secretKeyRef: { name: 'kask', key: 'setting' } };

describe('who may connect', () => {
  const UNSTATED = 'the values do not say who may read, replace and delete sessions';
  /** The harness would allow every client. */
  const strict = (values: object) => ({ allowEveryClient: undefined, ...values });
  const management = { enabled: true };
  const sidecar = { enabled: true, existingSecret: 'tls' };
  const verifying = { ...sidecar, client_auth: 'required' };
  const secrets = { tls: { existingSecret: 'tls', clientCaKey: 'ca.crt' } };
  const authorization = { clients: { 'wiki.example': { may: ['read'] } } };
  const mutualTls = { management, secrets, config: { tls: { client_auth: 'required' } } };
  const wiki = { namespaceSelector: { matchLabels: { name: 'wiki' } } };
  const policy = (clients: object[], more = {}) => ({ networkpolicy: { ingress: { clients, ...more } } });

  it('has no default, and the message shows each way in one line', () => {
    expect(() => render(strict({}))).toThrow(
      /\n +by certificate: .*client_auth.*\n +by network: .*ingress\.clients.*\n +everybody: .*allowEveryClient.*\n/,
    );
  });

  it('does not keep the chart from passing the lint', () => {
    expect(lint([])).toContain('0 chart(s) failed');
  });

  it.each<[string, object]>([
    ['certificates that the service verifies', mutualTls],
    ['certificates that the sidecar verifies', { mesh: verifying }],
    ['optional certificates', { secrets, config: { tls: { client_auth: 'optional' } } }],
    ['permissions', { config: { authorization } }],
    [
      'certificates without permissions',
      { ...mutualTls, config: { ...mutualTls.config, authentication: 'none' } },
    ],
    [
      'certificates without permissions, behind the sidecar',
      { management, mesh: verifying, config: { authentication: 'none' } },
    ],
    ['a variable', { main_app: variables({ KASK_AUTHENTICATION: 'Required' }) }],
    ['a namespace', policy([wiki])],
    ['the own namespace', policy([{ podSelector: {} }])],
    [
      'a label in any namespace',
      policy([{ namespaceSelector: {}, podSelector: { matchLabels: { a: 'b' } } }]),
    ],
    ['a network', policy([{ ipBlock: { cidr: '192.0.2.0/24' } }])],
    ['clients and scrapers', { management, ...policy([wiki], { scrapers: [{ namespaceSelector: {} }] }) }],
  ])('can be restricted by %s', (_, values) => {
    expect(notes(strict(values))).not.toContain('WARNING: every client');
  });

  it.each([
    { allowEveryClient: true },
    { allowEveryClient: true, networkpolicy: { enabled: false } },
    { service: { deployment: 'production' } },
    { service: { deployment: 'minikube' } },
  ])('is everybody with %j', (values) => {
    const text = notes(strict(values));
    expect(text).toContain('WARNING: every client');
    expect(text).not.toContain('without effect');
  });

  const EVERYBODY = 'has a peer that matches every pod or every address';
  const OVERRIDDEN = 'KASK_AUTHENTICATION in main_app.env overrides';

  it.each<[name: string, values: object, reason?: string]>([
    ['allowEveryClient: null', { allowEveryClient: null }],
    ['a port on the nodes', { service: { nodePort: 30_081 } }],
    ['TLS without client certificates', { secrets: { tls: { existingSecret: 'tls' } } }],
    ['the sidecar without client certificates', { mesh: sidecar }],
    ['the sidecar in front of a service on loopback', { management, mesh: sidecar }],
    [
      'optional certificates without authentication',
      { secrets, config: { tls: { client_auth: 'optional' }, authentication: 'none' } },
    ],
    [
      'certificates that a variable makes optional',
      {
        ...mutualTls,
        config: { ...mutualTls.config, authentication: 'none' },
        main_app: variables({ KASK_TLS_CLIENT_AUTH: 'optional' }),
      },
    ],
    ...['none', '$(OTHER)', FROM_SECRET].map((value): [string, object, string] => [
      `authentication that the variable ${JSON.stringify(value)} overrides`,
      { config: { authentication: 'required' }, main_app: variables({ KASK_AUTHENTICATION: value }) },
      OVERRIDDEN,
    ]),
    ...[{ enabled: false }, { public_port: null }].map((off): [string, object, string] => [
      `certificates for a sidecar with ${JSON.stringify(off)}`,
      { management, mesh: { ...verifying, ...off }, config: { authentication: 'none' } },
      'mesh.client_auth has no effect',
    ]),
    [
      'permissions for an identity that the sidecar gives to every client',
      {
        config: { authorization },
        mesh: { ...sidecar, request_headers_to_add: [{ header: 'X-Forwarded-Client-Cert', value: 'a' }] },
      },
      'gives every client an identity',
    ],
    ['scrapers without clients', { management, ...policy([], { scrapers: [wiki] }) }],
    [
      'clients without a policy',
      { networkpolicy: { enabled: false, ingress: { clients: [wiki] } } },
      'no effect without networkpolicy.enabled',
    ],
    ['clients of a pod in the network of its node', { ...policy([wiki]), affinity: { hostNetwork: true } }],
    ['every namespace', policy([wiki, { namespaceSelector: {} }]), EVERYBODY],
    ['empty selectors', policy([{ namespaceSelector: { matchLabels: {} }, podSelector: {} }]), EVERYBODY],
    ['every IPv4 address', policy([{ ipBlock: { cidr: '0.0.0.0/0' } }]), EVERYBODY],
    ['every IPv6 address', policy([{ ipBlock: { cidr: '::/0' } }]), EVERYBODY],
    [
      'scrapers at the session port',
      policy([wiki], { scrapers: [{ podSelector: {} }] }),
      'scrapers can use the sessions too',
    ],
  ])('is not stated by %s', (_, values, reason = '') => {
    expect(() => render(strict(values))).toThrow(new RegExp(`${UNSTATED}.*${reason}`, 's'));
  });

  it.each([
    { main_app: variables({ KASK_AUTHENTICATION: 'none' }) },
    {
      management,
      config: { authentication: 'none' },
      main_app: variables({ KASK_LISTEN_ADDRESS: '0.0.0.0' }),
    },
  ])('cannot be left to a sidecar that a variable lets clients bypass: %j', (values) => {
    expect(() => render({ mesh: verifying, ...values })).toThrow('clients could bypass the sidecar');
  });
});

describe('the embedded store', () => {
  const config = { storage: 'embedded', embedded: { path: '/srv/kask/data' } };
  const embedded = { resources: { replicas: 1 }, config };
  const persistence = { existingClaim: 'kask-data' };
  const volumes = (values: object) =>
    JSON.stringify(render({ ...embedded, ...values }).find(({ kind }) => kind === 'Deployment'));

  it('uses an emptyDir only with persistence.ephemeral, and only without a claim', () => {
    expect(volumes({ persistence: { ephemeral: true } })).toContain('{"name":"data","emptyDir":{}}');
    expect(volumes({ persistence: { ...persistence, ephemeral: true } })).toContain('kask-data');
  });

  it.each<[values: object, message: string]>([
    [{}, 'storage: embedded needs a volume'],
    [{ service: { deployment: 'minikube' } }, 'storage: embedded needs a volume'],
    [{ config: { ...config, storage: 'Embedded' } }, 'storage: embedded needs a volume'],
    [{ config: {}, main_app: variables({ KASK_STORAGE: 'embedded' }) }, 'set config.storage instead'],
    [{ config: {}, main_app: variables({ KASK_STORAGE: FROM_SECRET }) }, 'set config.storage instead'],
    [
      { persistence, main_app: variables({ KASK_EMBEDDED_PATH: '/var/run/kask' }) },
      'set config.embedded.path instead',
    ],
  ])('is refused with %j, which would lose the sessions with the pod', (values, message) => {
    expect(() => render({ ...embedded, ...values })).toThrow(message);
  });
});

describe('a misspelled name', () => {
  const encryption = { encryption: { keys: 'a' } };

  it.each<[values: object, meant: string]>([
    [{ secret: encryption }, 'secrets'],
    [{ secerts: encryption }, 'secrets'],
    [{ configs: { authentication: 'required' } }, 'config'],
    [{ networkPolicy: { enabled: true } }, 'networkpolicy'],
    [{ mesh: { clientAuth: 'required' } }, 'mesh.client_auth'],
    [{ mesh: { client_auht: 'required' } }, 'mesh.client_auth'],
  ])('is refused if it would turn off a protection: %j', (values, meant) => {
    expect(() => render(values)).toThrow(`did you mean ${meant}?`);
  });

  it('is not assumed for the values of other tools', () => {
    const others = { secret: {}, secretStore: { a: 1 }, configMaps: [1], 配置: 1, mesh: { client: 1 } };
    expect(render(others)).toEqual(render({}));
  });
});
