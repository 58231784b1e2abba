import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { closeSync, mkdtempSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { eventually, Hopeless } from '../poll.js';
import { CertificateAuthority, type KeyPair } from '../http/certificates.js';
import { freePorts } from '../system/free-ports.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { KubernetesApi } from './api.js';
import { Kubelet } from './kubelet.js';
import { Operator, type OperatorOptions } from './operator.js';
import { fetchKubernetes, programPath } from './programs.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

/** `deploy` has the rights of Wikimedia's deploy role in each namespace from `createNamespace`. */
export type User = 'admin' | 'deploy';

const RBAC = 'rbac.authorization.k8s.io';
/** No rights in `policy`, `autoscaling` or `monitoring.coreos.com`. */
const DEPLOY_RULES = [
  { apiGroups: ['', 'apps', 'batch', 'networking.k8s.io'], resources: ['*'], verbs: ['*'] },
  { apiGroups: ['cert-manager.io'], resources: ['certificates'], verbs: ['*'] },
];
const CONTROLLERS = [
  'deployment,replicaset,job,endpointslice,disruption',
  'serviceaccount,garbagecollector,clusterrole-aggregation',
].join();

interface ClusterOptions {
  /** The range of node ports. The default is that of Kubernetes, 30000-32767. */
  nodePorts?: string;
}

/** The control plane of Kubernetes on loopback. `Kubelet` replaces the nodes. */
export class KubernetesCluster {
  readonly api: KubernetesApi;
  readonly kubelet: Kubelet;
  private readonly directory = temporaryDirectory();
  private readonly reaper = new ProcessReaper(this.directory);
  private readonly groups = new Set<number>();
  private readonly tokens: Record<User, string> = { admin: randomUUID(), deploy: randomUUID() };
  private readonly server: KeyPair;
  private failure?: Hopeless;

  private constructor(
    private readonly port: number,
    private readonly kubeletPort: number,
  ) {
    const authority = CertificateAuthority.create(this.file('ca'), 'Kubernetes');
    this.server = authority.issueServer('server', { addresses: ['127.0.0.1'] });
    const origin = `https://127.0.0.1:${port}`;
    this.api = new KubernetesApi(origin, readFileSync(authority.certificate), this.tokens.admin);
    this.kubelet = new Kubelet(this.api, this.server, kubeletPort);
    const { admin, deploy } = this.tokens;
    writeFileSync(this.file('tokens.csv'), `${admin},admin,1,system:masters\n${deploy},deploy,2\n`);
    for (const [user, token] of Object.entries(this.tokens)) {
      const config = {
        clusters: [
          { name: 'test', cluster: { server: origin, 'certificate-authority': authority.certificate } },
        ],
        users: [{ name: user, user: { token } }],
        contexts: [{ name: 'test', context: { cluster: 'test', user } }],
        'current-context': 'test',
      };
      writeFileSync(this.kubeconfig(user as User), JSON.stringify(config), { mode: 0o600 });
    }
  }

  /** Starts a cluster with the nodes `node1` to `node3`, which have no zone labels. */
  static async start({ nodePorts }: ClusterOptions = {}): Promise<KubernetesCluster> {
    await fetchKubernetes();
    const [port, client, peer, kubelet] = (await freePorts(4)) as [number, number, number, number];
    const cluster = new KubernetesCluster(port, kubelet);
    try {
      await cluster.startApiServer(`http://127.0.0.1:${client}`, `http://127.0.0.1:${peer}`, nodePorts);
      await cluster.startControllers();
      for (const name of ['node1', 'node2', 'node3']) await cluster.addNode(name);
      return cluster;
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  async addNode(name: string, labels: Record<string, string> = {}): Promise<void> {
    const capacity = { cpu: '256', memory: '256Gi', pods: '250' };
    await this.api.send('POST', '/api/v1/nodes', {
      metadata: { name, labels: { 'kubernetes.io/hostname': name, ...labels } },
      status: {
        capacity,
        conditions: [{ type: 'Ready', status: 'True' }],
        addresses: [{ type: 'InternalIP', address: '127.0.0.1' }],
        daemonEndpoints: { kubeletEndpoint: { Port: this.kubeletPort } },
      },
    });
  }

  /** Adds a kind of objects with any fields, in place of the extension that would serve it. */
  async define(apiVersion: string, names: { kind: string; plural: string }): Promise<void> {
    const [group, name] = apiVersion.split('/');
    const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
    // A group below k8s.io needs this annotation.
    const annotations = { 'api-approved.kubernetes.io': 'unapproved, for tests' };
    await this.api.send('POST', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', {
      metadata: { name: `${names.plural}.${group}`, annotations },
      spec: { group, names, scope: 'Namespaced', versions: [{ name, served: true, storage: true, schema }] },
    });
    await this.untilFound(`/apis/${apiVersion}/${names.plural}`);
  }

  /** Creates a namespace, and restricts it. */
  async createNamespace(name: string): Promise<void> {
    await this.api.send('POST', '/api/v1/namespaces', { metadata: { name } });
    await this.restrict(name);
  }

  /** Enforces Pod Security "restricted" in a namespace, and gives the user `deploy` its role there. */
  async restrict(namespace: string): Promise<void> {
    const at = `/api/v1/namespaces/${namespace}`;
    const labels = {
      'pod-security.kubernetes.io/enforce': 'restricted',
      'pod-security.kubernetes.io/warn': 'restricted',
    };
    await this.api.send('PATCH', at, { metadata: { labels } });
    await this.api.send('POST', `/apis/${RBAC}/v1/namespaces/${namespace}/rolebindings`, {
      metadata: { name: 'deploy' },
      roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'deploy' },
      subjects: [{ apiGroup: RBAC, kind: 'User', name: 'deploy' }],
    });
    // Pods are rejected until the controllers have created it.
    await this.untilFound(`${at}/serviceaccounts/default`);
  }

  /** Returns a shell in a new directory. Does not create the namespace. */
  operator(options: OperatorOptions): Operator {
    return new Operator(this, mkdtempSync(this.file('operator-')), options);
  }

  kubeconfig(user: User): string {
    return this.file(`${user}.kubeconfig`);
  }

  /** Ends the process group of a detached child with the cluster. */
  guard(child: ChildProcess): void {
    if (child.pid === undefined) return;
    const group = -child.pid;
    this.reaper.watch([...this.groups.add(group)]);
    child.once('exit', () => {
      this.groups.delete(group);
      this.reaper.watch([...this.groups]);
    });
  }

  async stop(): Promise<void> {
    const stopped = this.kubelet.stop();
    await this.reaper.finish();
    this.api.close();
    await stopped;
  }

  private async startApiServer(etcd: string, peer: string, nodePorts?: string): Promise<void> {
    this.launch('etcd', {
      'data-dir': this.file('etcd'),
      'unsafe-no-fsync': true,
      'listen-client-urls': etcd,
      'advertise-client-urls': etcd,
      'listen-peer-urls': peer,
    });
    this.launch('kube-apiserver', {
      'etcd-servers': etcd,
      'bind-address': '127.0.0.1',
      'secure-port': this.port,
      // Must not be a loopback address. Nothing is sent there.
      'advertise-address': '192.0.2.1',
      'endpoint-reconciler-type': 'none',
      'tls-cert-file': this.server.certificate,
      'tls-private-key-file': this.server.key,
      'token-auth-file': this.file('tokens.csv'),
      'authorization-mode': 'RBAC',
      'service-account-key-file': this.server.certificate,
      'service-account-signing-key-file': this.server.key,
      'service-account-issuer': 'https://kubernetes.default.svc',
      'service-cluster-ip-range': '10.0.0.0/24',
      ...(nodePorts && { 'service-node-port-range': nodePorts }),
      // No controller would remove the taint of a new node.
      'disable-admission-plugins': 'TaintNodesByCondition',
      'enable-priority-and-fairness': false,
    });
    await this.untilFound('/readyz');
    await this.api.send('POST', `/apis/${RBAC}/v1/clusterroles`, {
      metadata: { name: 'deploy' },
      rules: DEPLOY_RULES,
    });
    await this.define('cert-manager.io/v1', { kind: 'Certificate', plural: 'certificates' });
  }

  private async startControllers(): Promise<void> {
    const shared = { kubeconfig: this.kubeconfig('admin'), 'leader-elect': false, 'secure-port': 0 };
    this.launch('kube-controller-manager', { ...shared, controllers: CONTROLLERS, 'kube-api-qps': 200 });
    this.launch('kube-scheduler', shared);
    await this.untilFound('/api/v1/namespaces/default/serviceaccounts/default');
  }

  private launch(program: string, flags: Record<string, string | number | boolean>): void {
    const log = this.file(`${program}.log`);
    const output = openSync(log, 'w');
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    // Fewer garbage collections save CPU time.
    const env = { GOGC: '300' };
    const child = spawn(programPath(program), args, {
      detached: true,
      stdio: ['ignore', output, output],
      env,
    });
    closeSync(output);
    this.guard(child);
    child.once('exit', (status) => {
      if (status !== null)
        this.failure ??= new Hopeless(`${program} ended: ${readFileSync(log, 'utf8').slice(-2000)}`);
    });
  }

  private async untilFound(at: string): Promise<void> {
    await eventually(() => (this.failure ? Promise.reject(this.failure) : this.api.send('GET', at)));
  }

  private file(name: string): string {
    return path.join(this.directory, name);
  }
}
