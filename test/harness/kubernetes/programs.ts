import path from 'node:path';
import { fetchHelm, HELM } from './helm.js';
import { installFromCondaForge } from '../system/install-once.js';
import { REPOSITORY } from '../repository.js';

const RELEASE = '1.34.3';
const PROMETHEUS_RELEASE = '2.34.0';
const DIRECTORY = path.join(REPOSITORY, `.cache/kubernetes-${RELEASE}`);
const PACKAGES = [
  `kubernetes-server=${RELEASE}`,
  `kubernetes-client=${RELEASE}`,
  'etcd=3.4.16',
  'kubernetes-helm=3.19.0',
];

export const HELM_VERSIONS = [3, 4] as const;
export type HelmVersion = (typeof HELM_VERSIONS)[number];

export const programPath = (name: string) => path.join(DIRECTORY, 'env/bin', name);
export const helmPath = (version: HelmVersion) => (version === 3 ? programPath('helm') : HELM);

/** Downloads Kubernetes and both versions of Helm the first time. */
export async function fetchKubernetes(): Promise<void> {
  await Promise.all([installFromCondaForge(DIRECTORY, PACKAGES), fetchHelm()]);
}

/** Returns the path of a Prometheus with Kubernetes discovery, which Debian's build lacks. */
export async function fetchPrometheus(): Promise<string> {
  const directory = path.join(REPOSITORY, `.cache/prometheus-${PROMETHEUS_RELEASE}`);
  await installFromCondaForge(directory, [`prometheus=${PROMETHEUS_RELEASE}`]);
  return path.join(directory, 'env/bin/prometheus');
}
