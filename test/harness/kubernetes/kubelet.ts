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
 * ConfigMaps and Secrets of its volumes exist; the pod of a Job or of `helm test` succeeds. A deleted pod
 * disappears at once. The log of a container is the path at which the API server requests it.
 */
export class Kubelet {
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
    this.logs = createServer(tls, ({ url }, response) => response.end(url)).listen(port, '127.0.0.1');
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
  }

  private async canStart(pod: Pod): Promise<boolean> {
    const { namespace } = pod.metadata;
    if (this.conditions.get(namespace)?.(pod) === false) return false;
    const paths = (pod.spec.volumes ?? []).flatMap(({ configMap, secret }) => [
      ...(configMap ? [`configmaps/${configMap.name}`] : []),
      ...(secret ? [`secrets/${secret.secretName}`] : []),
    ]);
    await this.issueCertificates(namespace);
    const found = await Promise.allSettled(
      paths.map((path) => this.api.send('GET', `/api/v1/namespaces/${namespace}/${path}`)),
    );
    return found.every(({ status }) => status === 'fulfilled');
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
