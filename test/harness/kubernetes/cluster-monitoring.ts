import path from 'node:path';
import { parse } from 'yaml';
import { RULE_GROUPS } from '../monitoring/alerts.js';
import { Prometheus } from '../monitoring/prometheus.js';
import { readRecipe } from '../monitoring/recipes.js';
import { Hopeless, patiently } from '../poll.js';
import { KaskProcess } from '../service/kask.js';
import { temporaryDirectory } from '../system/temporary-directory.js';
import type { KubernetesCluster } from './kubernetes.js';
import { fetchPrometheus } from './programs.js';

const READ_INTERVAL_MS = 200;

interface ScrapeJob {
  kubernetes_sd_configs: object[];
  relabel_configs: object[];
}

/**
 * A Prometheus that discovers pods with ops/prometheus/scrape-kubernetes.yml. Each Kubernetes namespace
 * counts as a datacenter. The cluster runs no containers, so one healthy process of Kask with steady traffic
 * answers the scrapes of all pods.
 */
export class ClusterMonitoring {
  private readonly traffic: NodeJS.Timeout;

  private constructor(
    private readonly cluster: KubernetesCluster,
    private readonly kask: KaskProcess,
    readonly prometheus: Prometheus,
  ) {
    // A read can fail while the process stops.
    const read = () => kask.http.get(kask.path('key')).catch(() => undefined);
    this.traffic = setInterval(() => void read(), READ_INTERVAL_MS);
  }

  /** Starts without rules. */
  static async start(cluster: KubernetesCluster, namespaces: string[]): Promise<ClusterMonitoring> {
    const program = await fetchPrometheus();
    const kask = await KaskProcess.start({
      storage: 'embedded',
      embedded: { path: path.join(temporaryDirectory(), 'data') },
      management: { listen_address: '127.0.0.1', listen_port: 0 },
    });
    await kask.http.put(kask.path('key')).send('value').expect(201);
    const discovery = { kubeconfig_file: cluster.kubeconfig('deploy'), namespaces: { names: namespaces } };
    const job = documentedJob(discovery, new URL(kask.management).host);
    return new ClusterMonitoring(cluster, kask, await Prometheus.start([], '', [job], program));
  }

  /**
   * Loads the chart's rules, and evaluates them more often. Leaves out `keep_firing_for`, which the only
   * Prometheus with Kubernetes discovery on conda-forge does not know.
   */
  loadRules(): Promise<void> {
    const groups = RULE_GROUPS.map((group) => ({ ...group, interval: '2s' }));
    return this.prometheus.replaceRules(
      JSON.stringify({ groups }, (key, value: unknown) => (key === 'keep_firing_for' ? undefined : value)),
    );
  }

  unloadRules(): Promise<void> {
    return this.prometheus.replaceRules('');
  }

  /**
   * Waits until the rules have seen the present pods, and no alert is pending. Throws if an alert has ever
   * fired. A test therefore waits for the `for` of an alert only if it is about to fail.
   */
  async untilQuiet(): Promise<void> {
    await this.untilScraped();
    const scrapedAt = Date.now();
    await patiently(async () => {
      const rules = await this.prometheus.rules();
      const fired = await this.prometheus.query('last_over_time(ALERTS{alertstate="firing"}[1d])');
      if (fired.length > 0)
        throw new Hopeless(`Alerts have fired: ${JSON.stringify(fired.map(({ metric }) => metric))}`);
      const unsettled = rules.filter(
        ({ health, lastEvaluation, state = 'inactive' }) =>
          health !== 'ok' || Date.parse(lastEvaluation) < scrapedAt || state !== 'inactive',
      );
      expect(unsettled).toEqual([]);
    });
  }

  async stop(): Promise<void> {
    clearInterval(this.traffic);
    await Promise.all([this.prometheus.stop(), this.kask.stop()]);
  }

  /** Waits until Prometheus scrapes exactly the pods of Kask. */
  private untilScraped(): Promise<void> {
    return patiently(async () => {
      const pods = await this.cluster.api.list('/api/v1/pods?labelSelector=app.kubernetes.io/name=kask');
      const targets = await this.prometheus.query('up{job="kask"} == 1');
      expect(targets.map(({ metric }) => metric.instance).sort()).toEqual(
        pods.map(({ metadata }) => metadata.name).sort(),
      );
    });
  }
}

function documentedJob(discovery: object, address: string): object {
  const recipe = parse(readRecipe('scrape-kubernetes.yml')) as { scrape_configs: [ScrapeJob] };
  const [job] = recipe.scrape_configs;
  return {
    ...job,
    scrape_interval: '2s',
    scrape_timeout: '2s',
    kubernetes_sd_configs: job.kubernetes_sd_configs.map((config) => ({ ...config, ...discovery })),
    relabel_configs: [
      ...job.relabel_configs,
      { source_labels: ['kubernetes_namespace'], target_label: 'datacenter' },
      { replacement: 'sessions', target_label: 'kubernetes_namespace' },
      { replacement: address, target_label: '__address__' },
    ],
  };
}
