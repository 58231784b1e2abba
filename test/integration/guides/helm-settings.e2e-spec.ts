import { readFileSync } from 'node:fs';
import path from 'node:path';
import { ChartRelease } from '../../harness/kubernetes/chart-release.js';
import { fetchHelm, productionValues } from '../../harness/kubernetes/helm.js';
import { REPOSITORY } from '../../harness/repository.js';

// Downloads Helm the first time.
beforeAll(fetchHelm, 300_000);

it('the Helm value in backup-and-restore.md turns off the fallback', () => {
  const text = readFileSync(path.join(REPOSITORY, 'docs/run/backup-and-restore.md'), 'utf8');
  const [, name = ''] = /remote_fallback: false` \(Helm: `([\w.]+)`\)/.exec(text) ?? [];
  const values = name.split('.').reduceRight<unknown>((value, key) => ({ [key]: value }), false);
  const { config } = new ChartRelease(values as object, { files: productionValues('sessionstore', 'eqiad') });
  expect(config.cassandra).toMatchObject({ remote_fallback: false });
});
