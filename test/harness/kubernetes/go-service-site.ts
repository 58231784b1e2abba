import { readFileSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { parse, stringify } from 'yaml';
import { productionValues } from './helm.js';
import type { KubernetesObject, Pod } from './api.js';
import type { Operator } from './operator.js';
import type { HelmVersion } from './programs.js';
import type { KubernetesCluster } from './kubernetes.js';
import { REPOSITORY } from '../repository.js';

export const REPLICAS = 4;
export const GO_IMAGE = 'docker-registry.example.org/sessions/kask:v1.0.19';

/** Replaces `docker`. It lists the images in the files `built` and `pushed`. */
const DOCKER = `#!/bin/sh
case $1 in build) echo "$3" >>built;; push) grep -Fx "$2" built >>pushed;; *) exit 64;; esac
`;

interface SiteOptions {
  helm: HelmVersion;
  hasSidecar: boolean;
  /** Unique in the cluster. */
  nodePort: number;
}

interface Values {
  [name: string]: unknown;
}

interface Specified extends KubernetesObject {
  spec?: Values;
  data?: Values;
}

interface EndpointSlice {
  endpoints: { conditions: { ready: boolean }; targetRef: { name: string } }[] | null;
}

/** A namespace in which the release `production` runs the Go service, and the shell of its operator. */
export class GoServiceSite {
  readonly operator: Operator;
  readonly service: string;
  /** While it is set, no pod of Kask becomes ready. */
  isStalled = false;

  constructor(
    private readonly cluster: KubernetesCluster,
    readonly options: SiteOptions,
  ) {
    const { helm, hasSidecar } = options;
    this.operator = cluster.operator({ helm, namespace: `helm-${helm}-${hasSidecar ? 'sidecar' : 'plain'}` });
    this.service = hasSidecar ? 'kask-production-tls-service' : 'kask-production';
  }

  async install(): Promise<void> {
    const { operator } = this;
    await this.cluster.createNamespace(operator.namespace);
    symlinkSync(
      path.join(REPOSITORY, 'test/harness/kubernetes/go-service-chart'),
      path.join(operator.directory, 'go-chart'),
    );
    operator.write('bin/docker', DOCKER);
    // doctor.e2e-spec.ts executes the guide's statements.
    operator.write('bin/cqlsh', '#!/bin/sh\ncat\n');
    operator.write('pushed', '');
    operator.write('installed.yaml', stringify(this.values()));
    this.cluster.kubelet.startOnly(operator.namespace, (pod) => this.canStart(pod));
    await operator.run('helm install production ./go-chart --namespace sessions --values installed.yaml');
  }

  /** Merges changes into `values.yaml`. Undefined removes a value. */
  edit(changes: Values): void {
    const values = merged(parse(this.operator.read('values.yaml'), { version: '1.1' }) as Values, changes);
    this.operator.write('values.yaml', stringify(values, { version: '1.1' }));
  }

  /** Returns the sorted images of the pods to which the Service of `production` sends requests. */
  async servingImages(): Promise<string[]> {
    const query = `labelSelector=kubernetes.io/service-name=${this.service}`;
    const slices = await this.list<EndpointSlice>('apis/discovery.k8s.io/v1', `endpointslices?${query}`);
    const ready = slices
      .flatMap(({ endpoints }) => endpoints ?? [])
      .filter(({ conditions }) => conditions.ready);
    const pods = await this.operator.pods();
    return ready
      .map(({ targetRef }) => imageOf(pods.find(({ metadata }) => metadata.name === targetRef.name)))
      .sort();
  }

  /** Returns the address and the ports on which clients and load balancers depend. */
  async address(): Promise<object> {
    const { spec } =
      (await this.list<Specified>('api/v1', `services?fieldSelector=metadata.name=${this.service}`))[0] ?? {};
    const ports = (spec?.ports as Values[]).map(({ port, targetPort, nodePort }) => ({
      port,
      targetPort,
      nodePort,
    }));
    return { type: spec?.type, clusterIP: spec?.clusterIP, ports };
  }

  /** Returns the content of the objects that the charts have created, by kind and name. */
  async objects(): Promise<Values> {
    const groups = {
      'api/v1': ['configmaps', 'secrets', 'services'],
      'apis/apps/v1': ['deployments'],
      'apis/networking.k8s.io/v1': ['networkpolicies'],
      'apis/cert-manager.io/v1': ['certificates'],
    };
    const objects: Values = {};
    for (const [group, kinds] of Object.entries(groups))
      for (const kind of kinds)
        for (const { metadata, spec, data } of await this.list<Specified>(
          group,
          `${kind}?labelSelector=app=kask`,
        ))
          objects[`${kind}/${metadata.name}`] = spec ?? data;
    return objects;
  }

  private list<T>(group: string, resource: string): Promise<T[]> {
    return this.cluster.api.list<T>(`/${group}/namespaces/${this.operator.namespace}/${resource}`);
  }

  /**
   * The Go service does not answer the startup probe of Kask's chart. Another image has to be in the
   * registry.
   */
  private canStart(pod: Pod): boolean {
    if (imageOf(pod) === GO_IMAGE) return pod.spec.containers[0]?.startupProbe === undefined;
    return !this.isStalled && this.operator.read('pushed').split('\n').includes(imageOf(pod));
  }

  /** Without the sidecar, the service terminates TLS itself. */
  private values(): Values {
    const { hasSidecar, nodePort } = this.options;
    const port = hasSidecar ? nodePort : 8080;
    const files = productionValues('sessionstore', 'eqiad').map(
      (file) => parse(readFileSync(file, 'utf8')) as Values,
    );
    const own = {
      resources: { replicas: REPLICAS },
      service: { port: nodePort },
      mesh: { enabled: hasSidecar, public_port: nodePort },
      main_app: {
        certs: { kask: hasSidecar ? null : { cert: 'a certificate', key: 'a key' } },
        liveness_probe: { tcpSocket: { port } },
        readiness_probe: { httpGet: { port } },
      },
    };
    return [...files, own].reduce(merged);
  }
}

export const imageOf = (pod?: Pod) => pod?.spec.containers[0]?.image ?? 'a deleted pod';

function merged(values: Values, changes: Values): Values {
  const isMap = (value: unknown): value is Values =>
    typeof value === 'object' && value !== null && !Array.isArray(value);
  const entries = Object.entries(changes).map(([name, change]) => {
    const value = values[name];
    return [name, isMap(value) && isMap(change) ? merged(value, change) : change] as const;
  });
  return { ...values, ...Object.fromEntries(entries) };
}
