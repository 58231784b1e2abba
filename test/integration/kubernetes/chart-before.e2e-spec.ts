import { cpSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { allSettings } from '../../../src/config/reader/schema.js';
import { Settings } from '../../../src/config/settings.js';
import { ChartRelease } from '../../harness/kubernetes/chart-release.js';
import {
  CHART,
  fetchHelm,
  type Manifest,
  notes,
  productionValues,
  render,
  type RenderOptions,
} from '../../harness/kubernetes/helm.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// Downloads Helm the first time.
beforeAll(fetchHelm, 300_000);

const chart = (values: object = {}, options?: RenderOptions) => new ChartRelease(values, options);

describe('values of the old chart', () => {
  const cassandra = { hosts: ['cassandra.example.org'] };

  it.each<[name: string, values: object, find: (release: ChartRelease) => unknown, found: unknown]>([
    [
      'docker and main_app.image, version',
      {
        docker: { registry: 'r.example', pull_policy: 'Always' },
        main_app: { image: 'a/kask', version: 'v1' },
      },
      ({ container }) => container,
      expect.objectContaining({ image: 'r.example/a/kask:v1', imagePullPolicy: 'Always' }),
    ],
    ['resources.replicas', { resources: { replicas: 8 } }, ({ deployment }) => deployment.replicas, 8],
    ['app.port', { app: { port: 8080 } }, ({ config }) => config.listen_port, 8080],
    ['app.port as text', { app: { port: 8080 } }, ({ container }) => container.ports[0]?.containerPort, 8080],
    [
      'service.deployment: production',
      { service: { deployment: 'production', port: 8081 } },
      (release) => release.one('Service').spec,
      expect.objectContaining({
        type: 'NodePort',
        ports: [{ name: 'http', protocol: 'TCP', port: 8081, targetPort: 8081, nodePort: 8081 }],
      }),
    ],
    [
      'service.deployment: minikube',
      { service: { deployment: 'minikube', port: null } },
      (release) => release.one('Service').spec,
      expect.objectContaining({
        type: 'NodePort',
        ports: [{ name: 'http', protocol: 'TCP', port: 8081, targetPort: 8081 }],
      }),
    ],
    [
      'service.nodePort: true',
      { service: { nodePort: true, port: 30081 } },
      (release) => release.one('Service').spec,
      expect.objectContaining({ type: 'NodePort', ports: [expect.objectContaining({ nodePort: 30081 })] }),
    ],
    [
      'service.nodePort: false',
      { service: { deployment: 'production', nodePort: false } },
      (release) => release.one('Service').spec,
      expect.objectContaining({ type: 'ClusterIP' }),
    ],
    [
      'chartName',
      { chartName: 'sessions' },
      (release) => [release.one('Deployment').metadata.name, release.deployment.selector.matchLabels],
      ['sessions-production', { app: 'sessions', release: 'production' }],
    ],
    [
      'routed_via',
      { routed_via: 'main' },
      ({ deployment }) => deployment.template.metadata.labels,
      expect.objectContaining({ app: 'kask', release: 'production', routed_via: 'main' }),
    ],
    [
      'affinity, a fragment of the spec of a pod',
      { affinity: { affinity: { nodeAffinity: { a: 1 } }, nodeSelector: { disk: 'fast' } } },
      ({ pod }) => [pod.affinity, pod.nodeSelector],
      [{ nodeAffinity: { a: 1 } }, { disk: 'fast' }],
    ],
    [
      'affinity with a spread of its own',
      { affinity: { topologySpreadConstraints: [{ maxSkew: 3 }] } },
      ({ pod }) => pod.topologySpreadConstraints,
      [{ maxSkew: 3 }],
    ],
    ['tolerations', { tolerations: [{ key: 'a' }] }, ({ pod }) => pod.tolerations, [{ key: 'a' }]],
    ['tolerations: {}', { tolerations: {} }, ({ pod }) => pod.tolerations, undefined],
    [
      'tolerations, a fragment of the spec of a pod',
      { tolerations: { tolerations: [{ key: 'a' }] } },
      ({ pod }) => pod.tolerations,
      [{ key: 'a' }],
    ],
    [
      'main_app.base_uri',
      { main_app: { base_uri: 'sessions/v1' } },
      ({ config }) => config.base_uri,
      'sessions/v1',
    ],
    [
      'main_app.default_ttl of a year',
      { main_app: { default_ttl: 31536000 } },
      ({ configText }) => /^default_ttl: .*/m.exec(configText)?.[0],
      'default_ttl: 31536000',
    ],
    [
      'main_app.default_ttl in quotes',
      { main_app: { default_ttl: '86400' } },
      ({ configText }) => /^default_ttl: .*/m.exec(configText)?.[0],
      'default_ttl: 86400',
    ],
    [
      'main_app.listen_address',
      { main_app: { listen_address: '127.0.0.1' } },
      ({ config }) => config.listen_address,
      '127.0.0.1',
    ],
    [
      'main_app.service_name',
      { main_app: { service_name: 'echo' } },
      ({ config }) => config.service_name,
      'echo',
    ],
    ['main_app.log_level', { main_app: { log_level: 'DEBUG' } }, ({ config }) => config.log_level, 'DEBUG'],
    [
      'main_app.openapi_spec',
      { main_app: { openapi_spec: 'openapi.yaml' } },
      ({ config }) => config.openapi_spec,
      'openapi.yaml',
    ],
    [
      'main_app.requests and limits',
      { main_app: { requests: { cpu: '2500m', memory: '400Mi' }, limits: { cpu: 3, memory: '500Mi' } } },
      ({ container }) => container.resources,
      { requests: { cpu: '2500m', memory: '400Mi' }, limits: { cpu: 3, memory: '500Mi' } },
    ],
    [
      'main_app.cassandra',
      { main_app: { cassandra: { ...cassandra, port: 9142, keyspace: 'k', table: 't', local_dc: 'eqiad' } } },
      ({ config }) => config.cassandra,
      { ...cassandra, port: 9142, keyspace: 'k', table: 't', local_dc: 'eqiad' },
    ],
    [
      'main_app.cassandra without hosts',
      { main_app: { cassandra: {} } },
      ({ config }) => config.cassandra,
      { hosts: ['production-cassandra'], keyspace: 'kask', table: 'values' },
    ],
    [
      'main_app.cassandra.tls.ca of the image',
      { main_app: { certs: { cassandra: { ca: 'PEM' } }, cassandra: { tls: { ca: '/etc/ssl/ca.crt' } } } },
      ({ config }) => config.cassandra,
      expect.objectContaining({ tls: { ca: '/etc/ssl/ca.crt' } }),
    ],
    [
      'main_app.certs.kask: null',
      { main_app: { certs: { kask: null, cassandra: null } } },
      ({ config, container }) => [config.tls, container.volumeMounts.map(({ mountPath }) => mountPath)],
      [undefined, ['/etc/kask', '/var/run/kask']],
    ],
    ['main_app.certs: null', { main_app: { certs: null } }, ({ config }) => config.tls, undefined],
    [
      'main_app.port, which had no effect',
      { main_app: { port: 1 } },
      ({ config }) => config.listen_port,
      8081,
    ],
    [
      'config.public and private, which had no effect',
      { config: { public: { a: 1 }, private: { b: 2 } } },
      ({ configText }) => configText,
      expect.not.stringMatching(/public|private/),
    ],
  ])('%s', (_name, values, find, found) => {
    expect(find(chart(values))).toEqual(found);
  });

  it('are ignored if only other tools used them', () => {
    const values = {
      chartName: 'kask',
      discovery: { listeners: ['a'] },
      tcp_proxy: { listeners: ['b'] },
      services_proxy: { a: {} },
    };
    const others = { subcharts: { cassandra: true }, helm_scaffold_version: 0.2, kafka_brokers: {} };
    expect(chart({ ...values, ...others }).manifests).toEqual(chart().manifests);
  });

  it('keep names and labels, so that an upgrade replaces the old objects', () => {
    const release = chart({});
    expect(release.one('Deployment').metadata.name).toBe('kask-production');
    expect(release.deployment.selector.matchLabels).toEqual({ app: 'kask', release: 'production' });
    expect(release.one('Service').metadata.name).toBe('kask-production');
    expect(release.one('Service').spec).toMatchObject({
      selector: { app: 'kask', routed_via: 'production' },
    });
    expect(release.container).toMatchObject({
      name: 'kask-production',
      command: ['./kask'],
      args: ['--config', '/etc/kask/config.yaml'],
    });
    expect(release.container.env).toContainEqual({ name: 'SERVICE_IDENTIFIER', value: 'kask-production' });
    const { release: canary } = chart({}, { release: 'canary' }).deployment.selector.matchLabels;
    expect(canary).toBe('canary');
  });
});

describe('without the defaults in values.yaml, as after `helm upgrade --reuse-values`', () => {
  const enabled = { enabled: true };
  const switches = {
    autoscaling: enabled,
    podDisruptionBudget: enabled,
    mesh: { ...enabled, public_port: 4101 },
    monitoring: {
      serviceMonitor: enabled,
      prometheusRule: enabled,
      alertmanagerConfig: enabled,
      dashboard: enabled,
    },
    schema: enabled,
  };
  const copy = path.join(temporaryDirectory(), 'kask');
  beforeAll(() => {
    cpSync(CHART, copy, { recursive: true, dereference: true });
    writeFileSync(path.join(copy, 'values.yaml'), '{}');
  });

  it.each<[given: string, values: object, files: string[]]>([
    ['the values of an old release', {}, productionValues('sessionstore', 'eqiad')],
    ['no value', {}, []],
    ['sections with a single value', switches, []],
  ])('the chart renders the same manifests from %s', (_given, values, files) => {
    expect(render(values, { files, chart: copy })).toEqual(render(values, { files }));
  });

  it('the chart refuses a release that is open to every pod, or that loses its sessions with the pod', () => {
    const config = { storage: 'embedded', embedded: { path: '/data' } };
    expect(() => render({ allowEveryClient: undefined }, { chart: copy })).toThrow('allowEveryClient');
    expect(() => render({ config, resources: { replicas: 1 } }, { chart: copy })).toThrow('ephemeral');
  });
});

describe('null', () => {
  const values = { secrets: { tls: { existingSecret: 'tls' } }, schema: { enabled: true } };
  const nullAt = (name: string) =>
    name.split('.').reduceRight<object | null>((value, key) => ({ [key]: value }), null) as object;
  const settings = allSettings(Settings).filter(([name]) => !name.startsWith('authorization'));
  // The chart accepts no value for listen_socket, so null cannot remove one.
  const protections = settings
    .filter(
      ([name, { refusesEmpty }]) =>
        (refusesEmpty && name !== 'listen_socket') ||
        /^(encryption|previous|namespaces|tls)\b|^(listen_address|cassandra(.tls(.ca)?)?)$/.test(name),
    )
    .map(([name]) => name);
  let defaults: Manifest[];
  beforeAll(() => (defaults = render(values)));

  it.each(settings.map(([name]) => name).filter((name) => !protections.includes(name)))(
    'leaves config.%s at its default',
    (name) => {
      expect(render({ ...values, config: nullAt(name) })).toEqual(defaults);
    },
  );

  it.each([
    ...protections.map((name) => `config.${name}`),
    'config',
    'main_app',
    'main_app.listen_address',
    'main_app.cassandra',
    'main_app.cassandra.cluster_name',
    'main_app.cassandra.tls',
    'main_app.cassandra.tls.ca',
    'main_app.certs.kask.client_ca',
    'secrets',
    'secrets.encryption',
    'secrets.encryption.keys',
    'secrets.encryption.existingSecret',
    'secrets.tls.existingSecret',
    'secrets.tls.clientCaKey',
    'secrets.cassandraTls.existingSecret',
    'mesh.enabled',
    'mesh.client_auth',
    'management.enabled',
    'persistence.existingClaim',
    'networkpolicy.ingress.clients',
    'networkpolicy.ingress.scrapers',
    'networkpolicy.egress.dns',
  ])('is refused for the protection %s', (name) => {
    expect(() => render(nullAt(name))).toThrow(`${name} is null`);
  });

  describe('that the chart has to accept', () => {
    const files = productionValues('sessionstore', 'eqiad');
    const off = (given: object) =>
      /^Protections that are off: (.*)/m.exec(notes(given, files))?.[1]?.split(', ');

    it.each([
      ['TLS for clients', nullAt('mesh.public_port')],
      ['networkpolicy.egress.dst_nets', nullAt('networkpolicy.egress.dst_nets')],
      ['securityContext.capabilities', nullAt('securityContext.capabilities.drop')],
      ['podSecurityContext.runAsNonRoot', nullAt('podSecurityContext.runAsNonRoot')],
    ])('makes the notes report that %s is off', (name, given) => {
      expect(off({})).toEqual(['cassandra.cluster_name', 'encryption.key_file']);
      expect(off(given)).toContain(name);
    });

    it('makes the notes report that TLS to Cassandra is off', () => {
      expect(notes(nullAt('main_app.certs'))).toMatch(/^Protections that are off: .*TLS to Cassandra/m);
    });

    it.each(['tls', 'tls.ca'])('keeps TLS to Cassandra in %s if the authority is in a Secret', (name) => {
      expect(off(nullAt(`main_app.cassandra.${name}`))).not.toContain('TLS to Cassandra');
    });
  });

  it('is kept in the permissions of a client, where it allows nothing', () => {
    const config = { authorization: { clients: { 'wiki.example': { keys: null } } } };
    expect(chart({ config }).config).toMatchObject(config);
  });
});

it('a null value removes a default', () => {
  const { pod, container } = chart({ podSecurityContext: { fsGroup: null }, main_app: { limits: null } });
  expect(pod.securityContext).not.toHaveProperty('fsGroup');
  expect(container.resources).toMatchObject({ limits: null });
});
