import { readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import type { KeyPair } from '../http/certificates.js';
import type { KubernetesApi, KubernetesObject, Pod } from './api.js';

const INTERVAL_MS = 200;
/** Pods are reported as ready since this time, so that rollouts do not wait for `minReadySeconds`. */
const LONG_AGO = '2020-01-01T00:00:00Z';

/**
 * Replaces the kubelets of all nodes, and runs no containers. A scheduled pod becomes ready when the
 * ConfigMaps and Secrets that it names have its keys; the pod of a Job or of `helm test` succeeds. A deleted
 * pod disappears at once. The log of a container is the path at which the API server requests it.
 */
export class Kubelet {
  /** The paths of the API server's requests for logs, commands and terminals, with their queries. */
  readonly requests: string[] = [];
  private readonly conditions = new Map<string, (pod: Pod) => boolean>();
  private readonly loop: Promise<void>;
  private readonly logs: Server;
  private isStopped = false;
  private addresses = 0;

  constructor(
    private readonly api: KubernetesApi,
    { certificate, key }: KeyPair,
    port: number,
  ) {
    const tls = { cert: readFileSync(certificate), key: readFileSync(key) };
    this.logs = createServer(tls, ({ url = '' }, response) => {
      this.requests.push(url);
      response.end(url);
    }).listen(port, '127.0.0.1');
    this.loop = this.run();
  }

  /**
   * Leaves the pods of a namespace pending while they do not meet the condition. Replaces the previous
   * condition.
   */
  startOnly(namespace: string, condition: (pod: Pod) => boolean): void {
    this.conditions.set(namespace, condition);
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    this.logs.close().closeAllConnections();
    await this.loop;
  }

  private async run(): Promise<void> {
    while (!this.isStopped) {
      // A failed request is repeated in the next round.
      const pods = await this.api.list<Pod>('/api/v1/pods?fieldSelector=spec.nodeName!=').catch(() => []);
      await Promise.allSettled(pods.map((pod) => this.update(pod)));
      await sleep(INTERVAL_MS);
    }
  }

  private async update(pod: Pod): Promise<void> {
    const { namespace, name, deletionTimestamp } = pod.metadata;
    const path = `/api/v1/namespaces/${namespace}/pods/${name}`;
    if (deletionTimestamp) await this.api.send('DELETE', `${path}?gracePeriodSeconds=0`);
    else if (pod.status.phase === 'Pending' && (await this.canStart(pod)))
      await this.api.send('PATCH', `${path}/status`, { status: this.startedStatus(pod) });
    else if (pod.spec.ephemeralContainers && !pod.status.ephemeralContainerStatuses) {
      const running = pod.spec.ephemeralContainers.map(({ name }) => ({ name, state: { running: {} } }));
      await this.api.send('PATCH', `${path}/status`, { status: { ephemeralContainerStatuses: running } });
    }
  }

  private async canStart(pod: Pod): Promise<boolean> {
    const { namespace } = pod.metadata;
    if (this.conditions.get(namespace)?.(pod) === false) return false;
    await this.issueCertificates(namespace);
    for (const { path, keys } of sourcesOf(pod)) {
      const object = await this.api.send('GET', `/api/v1/namespaces/${namespace}/${path}`);
      const { data = {} } = JSON.parse(object) as { data?: object };
      if (!keys.every(({ key }) => key in data)) return false;
    }
    return true;
  }

  /** Creates the Secret of each Certificate, as cert-manager would. Existing Secrets stay unchanged. */
  private async issueCertificates(namespace: string): Promise<void> {
    const certificates = await this.api.list<KubernetesObject & { spec: { secretName: string } }>(
      `/apis/cert-manager.io/v1/namespaces/${namespace}/certificates`,
    );
    await Promise.allSettled(
      certificates.map(({ spec }) =>
        this.api.send('POST', `/api/v1/namespaces/${namespace}/secrets`, {
          metadata: { name: spec.secretName },
        }),
      ),
    );
  }

  private startedStatus({ spec }: Pod): object {
    if (spec.restartPolicy !== 'Always') return { phase: 'Succeeded' };
    const number = ++this.addresses;
    const podIP = `10.1.${number >> 8}.${number & 255}`;
    const conditions = ['PodScheduled', 'Initialized', 'ContainersReady', 'Ready'].map((type) => ({
      type,
      status: 'True',
      lastTransitionTime: LONG_AGO,
    }));
    return { phase: 'Running', podIP, podIPs: [{ ip: podIP }], conditions };
  }
}

/** Returns the ConfigMaps and Secrets that a pod names, with the keys that they must have. */
function sourcesOf({ spec }: Pod): { path: string; keys: { key: string }[] }[] {
  const volumes = (spec.volumes ?? []).flatMap(({ configMap, secret }) => [
    ...(configMap ? [{ path: `configmaps/${configMap.name}`, keys: [] }] : []),
    ...(secret ? [{ path: `secrets/${secret.secretName}`, keys: secret.items ?? [] }] : []),
  ]);
  const variables = spec.containers
    .flatMap(({ env = [] }) => env.flatMap(({ valueFrom }) => valueFrom?.secretKeyRef ?? []))
    .map(({ name, key }) => ({ path: `secrets/${name}`, keys: [{ key }] }));
  return [...volumes, ...variables];
}
