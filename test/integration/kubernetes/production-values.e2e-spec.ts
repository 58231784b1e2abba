import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { stringify } from 'yaml';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import { eventually } from '../../harness/poll.js';
import { type Certificates, createCertificates } from '../../harness/http/certificates.js';
import { ChartRelease } from '../../harness/kubernetes/chart-release.js';
import { EnvoyProcess } from '../../harness/kubernetes/envoy.js';
import { fetchHelm, productionValues, render } from '../../harness/kubernetes/helm.js';
import { KubernetesSchemas } from '../../harness/kubernetes/schemas.js';
import { Pod } from '../../harness/kubernetes/pod.js';
import { Prometheus } from '../../harness/monitoring/prometheus.js';
import { exchange } from '../../harness/http/raw-http.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(300_000);
/** The port that clients, the load balancer and the prober use, and the path of the sessions. */
const DEPLOYMENTS = [
  ['sessionstore', 8081, '/sessions/v1/'],
  ['echostore', 8082, '/echoseen/v1/'],
] as const;
const CASES = DEPLOYMENTS.flatMap((deployment) =>
  ['eqiad', 'codfw', 'staging'].map((environment) => [environment, ...deployment] as const),
);
/** The Secret of the sidecar, which cert-manager creates. */
const SIDECAR_SECRET = 'kask-production-tls-proxy-certs';

const directory = temporaryDirectory();
let certificates: Certificates;
let cluster: CassandraCluster;
const pods: Pod[] = [];

// Downloads Helm and Envoy the first time.
beforeAll(async () => {
  await fetchHelm();
  await EnvoyProcess.fetch();
  cluster = await startCassandra();
  certificates = createCertificates({ addresses: CASES.map((_, i) => podAddress(i)) });
});
afterAll(async () => {
  await Promise.all(pods.map((pod) => pod.stop()));
  await cluster?.stop();
});

/** Starts a node in each datacenter. The values contain neither the CA nor the name of their certificates. */
async function startCassandra(): Promise<CassandraCluster> {
  const nodes = createCertificates({ names: ['another-name.example.org'] });
  const started = await CassandraCluster.start({
    datacenters: { eqiad: 1, codfw: 1 },
    tls: () => nodes,
    yaml: {
      client_encryption_options: {
        enabled: true,
        optional: false,
        require_client_auth: false,
        ssl_context_factory: { class_name: 'org.apache.cassandra.security.PEMBasedSslContextFactory' },
        keystore: nodes.keystore,
      },
    },
  });
  for (const keyspace of ['sessions', 'echostore']) await started.createSessionTables(keyspace);
  return started;
}

function podAddress(index: number): string {
  return (cluster.contactPoints[0] as string).replace(/\d+$/, String(101 + index));
}

async function startPod(release: ChartRelease): Promise<Pod> {
  const certificate = {
    'tls.crt': readFileSync(certificates.serverCertificate, 'utf8'),
    'tls.key': readFileSync(certificates.serverKey, 'utf8'),
  };
  const pod = await Pod.start(release, {
    address: podAddress(pods.length),
    cassandra: cluster.contactPoints,
    secrets: { [SIDECAR_SECRET]: certificate },
    // After waiting for a silent datacenter, a logout has a fifth of this time for the local one. The default
    // leaves half a second, which is too short for 20 logouts while other suites take the CPU.
    // logout.e2e-spec.ts tests that short limit.
    env: { KASK_REQUEST_TIMEOUT_MS: '10000' },
  });
  pods.push(pod);
  return pod;
}

it('the values render valid manifests', async () => {
  const manifests = CASES.flatMap(([environment, deployment]) =>
    render({}, { files: productionValues(deployment, environment) }),
  );
  expect((await KubernetesSchemas.fetch()).faults(manifests, '1.31')).toEqual([]);
});

describe.each(CASES)('in %s the values of %s', (environment, deployment, port, base) => {
  it(`start a pod that serves sessions, /healthz and /openapi on port ${port}`, async () => {
    const { address } = await startPod(
      new ChartRelease({}, { files: productionValues(deployment, environment) }),
    );
    const ca = readFileSync(certificates.ca);
    const ask = async (method: string, target: string, body?: string) => {
      const { status } = await exchange(`https://${address}:${port}`, { method, target, body }, ca);
      return `${method} ${target}: ${status}`;
    };
    const session = `${base}wiki%3AMWSession%3Aa`;
    expect([
      await ask('GET', '/healthz'),
      await ask('GET', '/openapi'),
      await ask('POST', session, 'value'),
      await ask('GET', session),
      await ask('DELETE', session),
      await ask('GET', session),
    ]).toEqual([
      'GET /healthz: 200',
      'GET /openapi: 200',
      `POST ${session}: 201`,
      `GET ${session}: 200`,
      `DELETE ${session}: 204`,
      `GET ${session}: 404`,
    ]);
  });
});

describe('the Prometheus of the operators', () => {
  /** The alert that pages them. */
  const alert = {
    alert: 'SessionStoreErrors',
    expr: 'sum(rate(http_request_duration_seconds_count{code=~"5.."}[1m])) > 5',
  };
  let prometheus: Prometheus;
  const firing = () => prometheus.query('ALERTS{alertstate="firing"}');

  beforeAll(async () => {
    const file = path.join(directory, 'pods.json');
    writeFileSync(file, JSON.stringify(pods.flatMap(({ discovered }) => discovered)));
    const rules = { groups: [{ name: 'sessionstore', interval: '1s', rules: [alert] }] };
    prometheus = await Prometheus.start([], stringify(rules), [podsJob(file)]);
  });
  afterAll(() => prometheus?.stop());

  it('finds every pod by its annotations', async () => {
    const found = async () => {
      const samples = await prometheus.query('up{job="k8s-pods"} == 1');
      return samples.map(({ metric }) => `${metric.kubernetes_namespace} ${metric.instance}`).sort();
    };
    const expected = CASES.map(([, deployment], i) => `${deployment} ${podAddress(i)}:8080`).sort();
    await eventually(async () => expect(await found()).toEqual(expected), 30_000);
  });

  it('sends no page when the other datacenter is down, which delays logouts there', async () => {
    await cluster.kill(cluster.nodes[1] as (typeof cluster.nodes)[0]);
    expect(await load('GET', 400)).toEqual({ 404: 400 });
    expect(await load('DELETE', 40)).toEqual({ 202: 40 });
    expect(await prometheus.query('http_request_duration_seconds_count{code=~"5.."}')).toEqual([]);
    expect(await firing()).toEqual([]);
  });

  it('sends a page when the local datacenter is down', async () => {
    await cluster.kill(cluster.nodes[0] as (typeof cluster.nodes)[0]);
    await eventually(async () => {
      await load('GET', 100);
      expect(await firing()).toHaveLength(1);
    }, 60_000);
  });
});

/** A scrape job that finds pods by their annotations. */
function podsJob(file: string): object {
  const annotation = (name: string) => `__meta_kubernetes_pod_annotation_prometheus_io_${name}`;
  return {
    job_name: 'k8s-pods',
    file_sd_configs: [{ files: [file] }],
    relabel_configs: [
      { source_labels: [annotation('scrape')], action: 'keep', regex: 'true' },
      { source_labels: [annotation('scheme')], regex: '(https?)', target_label: '__scheme__' },
      {
        source_labels: ['__address__', annotation('port')],
        regex: String.raw`([^:]+):\d+;(\d+)`,
        replacement: '$1:$2',
        target_label: '__address__',
      },
      { source_labels: ['__meta_kubernetes_namespace'], target_label: 'kubernetes_namespace' },
    ],
  };
}

/** Sends requests to the first pod from 20 clients, and returns how often each status was the answer. */
async function load(method: string, requests: number): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  const client = async (name: number) => {
    for (let i = 0; i < requests / 20; i++) {
      const { status } = await fetch(`http://${podAddress(0)}:8080/sessions/v1/${name}-${i}`, { method });
      counts[status] = (counts[status] ?? 0) + 1;
    }
  };
  await Promise.all(Array.from({ length: 20 }, (_, name) => client(name)));
  return counts;
}
