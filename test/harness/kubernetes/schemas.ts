import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { stringify } from 'yaml';
import type { Manifest } from './helm.js';
import { pythonProgram } from '../system/python-program.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

/** Validates manifests with the schemas of Kubernetes releases. */
export class KubernetesSchemas {
  private constructor(private readonly program: string) {}

  static async fetch(): Promise<KubernetesSchemas> {
    return new KubernetesSchemas(await pythonProgram('kubernetes-validate==1.37.0', 'kubernetes-validate'));
  }

  /** Returns the violations. Ignores kinds that are defined by extensions. */
  faults(manifests: Manifest[], kubernetes: string): string[] {
    const directory = temporaryDirectory();
    const file = path.join(directory, 'manifests.yaml');
    writeFileSync(file, manifests.map((each) => `---\n${stringify(each, { version: '1.1' })}`).join(''));
    const args = ['--strict', '--quiet', '--no-warn', '--kubernetes-version', kubernetes, file];
    const { status, stdout, stderr, error } = spawnSync(this.program, args, { encoding: 'utf8' });
    if (error) throw error;
    const lines = `${stdout}${stderr}`.split('\n').filter((line) => line !== '');
    return status === 0 ? [] : lines;
  }
}
