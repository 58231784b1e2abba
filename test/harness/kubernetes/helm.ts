import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { parseAllDocuments, stringify } from 'yaml';
import { installFromCondaForge } from '../system/install-once.js';
import { REPOSITORY } from '../repository.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

const RELEASE = '4.2.0';
const DIRECTORY = path.join(REPOSITORY, `.cache/helm-${RELEASE}`);
export const HELM = path.join(DIRECTORY, 'env/bin/helm');

export const CHART = path.join(REPOSITORY, 'charts/kask');

/**
 * Returns the values files of a production deployment of the Go service, for example `sessionstore` in
 * `eqiad`.
 */
export function productionValues(deployment: string, environment: string): string[] {
  const files = [`${deployment}.yaml`, `${deployment}-${environment}.yaml`];
  return files.map((file) => path.join(CHART, 'ci/production', file));
}

export interface Manifest {
  apiVersion: string;
  kind: string;
  metadata: {
    name: string;
    namespace?: string;
    labels?: Record<string, string>;
    annotations?: Record<string, string>;
  };
  spec?: unknown;
  data?: Record<string, string>;
  stringData?: Record<string, string>;
  [more: string]: unknown;
}

export interface RenderOptions {
  /**
   * Files of values. The values of the call override them. Without files, `allowEveryClient` is true unless
   * the call has that name. Undefined gives it the chart's default.
   */
  files?: string[];
  release?: string;
  namespace?: string;
  kubernetes?: string;
  chart?: string;
  /** Further arguments of Helm, such as `--set`. */
  flags?: string[];
}

/** Helm or the chart rejected the values. */
export class Refused extends Error {}

/** Downloads Helm the first time. */
export function fetchHelm(): Promise<void> {
  return installFromCondaForge(DIRECTORY, [`kubernetes-helm=${RELEASE}`]);
}

/** Renders the manifests of the chart. */
export function render(
  values: object,
  {
    files = [],
    release = 'production',
    namespace = 'sessions',
    kubernetes,
    chart = CHART,
    flags = [],
  }: RenderOptions = {},
) {
  const version = kubernetes ? ['--kube-version', kubernetes] : [];
  const text = helm(
    ['template', release, chart, '--namespace', namespace, ...version, ...flags],
    values,
    files,
  );
  // Kubernetes reads YAML 1.1, in which 0440 is an octal number.
  const documents = parseAllDocuments(text, { version: '1.1' });
  // Helm accepts a key twice, but strict tools that apply its output do not.
  const [error] = documents.flatMap(({ errors }) => errors);
  if (error) throw error;
  return documents
    .map((document) => document.toJS() as Manifest | null)
    .filter((manifest) => manifest !== null);
}

export function lint(files: string[]): string {
  return helm(['lint', '--strict', CHART], {}, files);
}

/** Returns the notes that Helm prints after an installation. */
export function notes(values: object, files: string[] = []): string {
  const text = helm(
    ['install', 'production', CHART, '--dry-run=client', '--namespace', 'sessions'],
    values,
    files,
  );
  return text.slice(text.indexOf('NOTES:'));
}

function helm(args: string[], values: object, files: string[]): string {
  const directory = temporaryDirectory();
  const own = path.join(directory, 'values.yaml');
  const access = files.length === 0 ? { allowEveryClient: true } : {};
  writeFileSync(own, stringify({ ...access, ...values }, { version: '1.1' }));
  const given = [...files, own].flatMap((file) => ['--values', file]);
  const { status, stdout, stderr } = spawnSync(HELM, [...args, ...given], {
    encoding: 'utf8',
    // Ignores clusters and settings of the user.
    env: { HOME: directory, KUBECONFIG: '/dev/null' },
    maxBuffer: 16 * 1024 * 1024,
  });
  if (status !== 0) throw new Refused(stderr);
  return stdout;
}
