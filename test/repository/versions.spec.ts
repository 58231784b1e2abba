import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { REPOSITORY } from '../harness/repository.js';

const read = (file: string) => readFileSync(path.join(REPOSITORY, file), 'utf8');

// One tag publishes the image and the chart, so they share a version.
it('the chart has the version of the service', () => {
  const { version } = JSON.parse(read('package.json')) as { version: string };
  expect(parse(read('charts/kask/Chart.yaml'))).toMatchObject({ version, appVersion: version });
});

// Dependabot finds an image only in a FROM line without variables, and does not update .nvmrc.
it('the FROM line of the Dockerfile names the Node.js release in .nvmrc', () => {
  const [, release] = /^FROM \S*node:([\d.]+)/m.exec(read('Dockerfile')) ?? [];
  expect(release).toBe(read('.nvmrc').trim());
});
