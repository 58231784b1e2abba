import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { ROWS } from '../../bench/rows.js';
import { listingOf } from '../harness/guides/manual-blocks.js';
import { REPOSITORY } from '../harness/repository.js';

interface Values {
  main_app: Partial<Record<'requests' | 'limits', { cpu: string; memory?: string }>>;
}

const read = (file: string) => readFileSync(path.join(REPOSITORY, file), 'utf8');
const capacity = read('docs/run/capacity.md');

it('the benchmark and the README have the latency at the rate that capacity.md plans for', () => {
  const rate = Number(/one pod for every (\d+) requests a second/.exec(capacity)?.[1]);
  expect(ROWS.map(({ traffic }) => traffic.rate)).toContain(rate);
  expect(read('README.md')).toContain(`Latency at ${rate} requests a second`);
});

it.each([
  ['the chart', read('charts/kask/values.yaml')],
  ['"Replace the Go service"', listingOf('replace-the-go-service.md', 'Prepare', 'yaml')],
])('%s sets the CPU values of capacity.md', (_, yaml) => {
  const { requests, limits } = (parse(yaml) as Values).main_app;
  expect(capacity).toContain(`request \`${requests?.cpu}\` and set a limit of \`${limits?.cpu}\``);
});

it('the chart requests the memory of capacity.md, which covers the peak in the README', () => {
  const { requests } = (parse(read('charts/kask/values.yaml')) as Values).main_app;
  const requestMib = Number(/^(\d+)Mi$/.exec(requests?.memory ?? '')?.[1]);
  const peakMib = Number(/Peak memory +\| +\d+ to (\d+) MiB/.exec(read('README.md'))?.[1]);
  expect(requestMib).toBeGreaterThanOrEqual(peakMib);
  expect(capacity).toContain(`**Memory**: request ${requestMib} MiB`);
});
