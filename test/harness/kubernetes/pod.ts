import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { ChartRelease, Secrets } from './chart-release.js';
import { EnvoyProcess } from './envoy.js';
import { KaskProcess } from '../service/kask.js';
import { REPOSITORY } from '../repository.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

const MAIN = path.join(REPOSITORY, 'dist/main.js');

export interface PodOptions {
  /** Loopback address of the pod, so that its processes use the ports of the manifests. */
  address: string;
  /** Addresses that replace `cassandra.hosts`. */
  cassandra: string[];
  /** Content of the Secrets that the chart does not render. */
  secrets: Secrets;
  /** Further variables of the service. */
  env?: Record<string, string>;
}

/**
 * The service and its Envoy sidecar, which run as processes with the files and variables of a rendered pod.
 */
export class Pod {
  private constructor(
    readonly release: ChartRelease,
    readonly address: string,
    readonly kask: KaskProcess,
    private readonly envoy: EnvoyProcess,
  ) {}

  static async start(release: ChartRelease, options: PodOptions): Promise<Pod> {
    const { address, cassandra, secrets } = options;
    const directory = temporaryDirectory();
    const { config, env } = release.mount(directory, secrets);
    release.mount(directory, secrets, release.sidecar);
    const proxy = path.join(directory, 'etc/envoy/envoy.yaml');
    // The pods of a test share the only IPv6 loopback address. ip-families.e2e-spec.ts gives a pod a network
    // of its own.
    const ipv4Only = readFileSync(proxy, 'utf8').replaceAll(/^ *additional_addresses:\n.*\n/gm, '');
    writeFileSync(proxy, ipv4Only.replaceAll(/\b(0\.0\.0\.0|127\.0\.0\.1)\b/g, address));
    const place = { KASK_LISTEN_ADDRESS: address, KASK_CASSANDRA_HOSTS: cassandra.join(',') };
    const kask = await KaskProcess.start(
      {},
      {
        program: () => [MAIN, '--config', config],
        env: { ...env, ...place, KASK_SHUTDOWN_DELAY_MS: '0', ...options.env },
      },
    );
    return new Pod(release, address, kask, await EnvoyProcess.start(proxy));
  }

  async stop(): Promise<void> {
    await Promise.all([this.kask.stop(), this.envoy.stop()]);
  }

  /**
   * Returns the targets that Prometheus discovers for the pod (`kubernetes_sd_configs` with `role: pod`): one
   * for each port.
   */
  get discovered(): { targets: string[]; labels: Record<string, string> }[] {
    const annotations = Object.entries(this.release.annotations).map(([name, value]) => [
      `__meta_kubernetes_pod_annotation_${name.replaceAll(/\W/g, '_')}`,
      value,
    ]);
    const labels = {
      ...(Object.fromEntries(annotations) as Record<string, string>),
      __meta_kubernetes_namespace: this.release.config.service_name as string,
    };
    const ports = [this.release.container, this.release.sidecar].flatMap(({ ports }) => ports);
    return ports.map(({ containerPort }) => ({ targets: [`${this.address}:${containerPort}`], labels }));
  }
}
