import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { CHART } from './helm.js';
import type { Pod } from './api.js';
import { helmPath, type HelmVersion, programPath } from './programs.js';
import type { KubernetesCluster, User } from './kubernetes.js';

export interface OperatorOptions {
  helm: HelmVersion;
  /** Replaces `sessions` in the commands, so that several operators can share a cluster. */
  namespace: string;
  /** Defaults to `deploy`. */
  user?: User;
}

/** A shell with `helm` and `kubectl`, in a directory with `charts/kask`. */
export class Operator {
  readonly namespace: string;

  constructor(
    private readonly cluster: KubernetesCluster,
    readonly directory: string,
    private readonly options: OperatorOptions,
  ) {
    this.namespace = options.namespace;
    mkdirSync(path.join(directory, 'bin'));
    symlinkSync(helmPath(options.helm), path.join(directory, 'bin/helm'));
    symlinkSync(programPath('kubectl'), path.join(directory, 'bin/kubectl'));
    symlinkSync(path.dirname(CHART), path.join(directory, 'charts'));
  }

  /** Runs commands in bash, up to the first failure. */
  async attempt(
    script: string,
    user = this.options.user,
  ): Promise<{ status: number | null; output: string }> {
    const here = script.replaceAll(/(?<=namespace )sessions\b/g, this.namespace);
    const child = spawn('bash', ['-euo', 'pipefail', '-c', `exec 2>&1\n${here}`], {
      cwd: this.directory,
      detached: true,
      stdio: ['ignore', 'pipe', 'ignore'],
      env: {
        PATH: `${path.join(this.directory, 'bin')}:${process.env.PATH}`,
        HOME: this.directory,
        KUBECONFIG: this.cluster.kubeconfig(user ?? 'deploy'),
      },
    });
    this.cluster.guard(child);
    const [output] = await Promise.all([text(child.stdout), once(child, 'exit')]);
    return { status: child.exitCode, output };
  }

  /** Returns the output of commands. Throws if one fails. */
  async run(script: string, user?: User): Promise<string> {
    const { status, output } = await this.attempt(script, user);
    if (status !== 0) throw new Error(`${script}\nended with ${status}: ${output}`);
    return output;
  }

  read(file: string): string {
    return readFileSync(path.join(this.directory, file), 'utf8');
  }

  /** Writes an executable file. In `bin`, it replaces a program that cannot run here. */
  write(file: string, content: string): void {
    writeFileSync(path.join(this.directory, file), content, { mode: 0o755 });
  }

  /** Returns the pods of the namespace that are not being deleted. */
  async pods(selector = ''): Promise<Pod[]> {
    const query = `labelSelector=${encodeURIComponent(selector)}`;
    const pods = await this.cluster.api.list<Pod>(`/api/v1/namespaces/${this.namespace}/pods?${query}`);
    return pods.filter(({ metadata }) => !metadata.deletionTimestamp);
  }
}
