// Times the session of a PHP page with PHP's files, phpredis with its lock, and two checkouts of Kask, in
// turns. Needs the extension redis of PHP, and the tools of the integration tests.
// Usage: npm run --silent build && npx tsx bench/php-pages.ts BASELINE_FOLDER [ROUNDS]

import path from 'node:path';
import { RedisServer } from '../test/harness/mediawiki/redis-server.js';
import { REPOSITORY } from '../test/harness/repository.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { DATACENTER, imageRuntime, kaskOnCassandra, startCassandra } from './peers.js';
import { type Handler, type PageRequest, PhpSite } from './php-site.js';
import { median } from './report.js';

const ROWS = [10, 1_000];
const ACTIONS = ['unchanged', 'changed'] as const;
/** Node.js and Java optimize only code that has run often. */
const WARM_UP_ROUNDS = 1_000;

const [baseline, rounds = '300'] = process.argv.slice(2);
if (!baseline) throw new Error('Usage: tsx bench/php-pages.ts BASELINE_FOLDER [ROUNDS]');

const rounded = (value: number): number => Number(value.toFixed(2));

/** Returns the median milliseconds of a page with each handler. */
async function measure(
  handlers: Handler[],
  { count, ...page }: Pick<PageRequest, 'action' | 'rows'> & { count: number },
): Promise<number[]> {
  const runs = [];
  for (const handler of handlers) {
    const { id } = await site.page({ ...handler, ...page, id: '', action: 'fill' });
    runs.push({ request: { ...handler, ...page, id }, times: [] as number[] });
  }
  for (let round = 0; round < count; round++)
    for (const { request, times } of round % 2 ? runs : runs.toReversed())
      times.push((await site.page(request)).nanoseconds / 1e6);
  return runs.map(({ times }) => rounded(median(times)));
}

const [site, redis, cluster, runtime] = await Promise.all([
  PhpSite.start(1),
  RedisServer.start(),
  startCassandra({ [DATACENTER]: 1 }),
  imageRuntime(),
]);
try {
  const table = [];
  for (const storage of ['embedded', 'cassandra']) {
    const handlers = [
      { client: 'files', url: '' },
      { client: 'redis', url: `tcp://127.0.0.1:${redis.port}` },
    ];
    for (const checkout of [baseline, REPOSITORY]) {
      const kask = await kaskOnCassandra(runtime, cluster, checkout)(undefined, { storage });
      handlers.push({ client: path.resolve(checkout, 'clients/php'), url: kask.url('') });
    }
    for (const action of ACTIONS) await measure(handlers.slice(2), { action, count: WARM_UP_ROUNDS });
    for (const rows of ROWS) {
      for (const action of ACTIONS) {
        const [files, phpredis, before, after] = await measure(handlers, { rows, action, count: +rounds });
        const ratio = rounded(after! / before!);
        table.push({ storage, rows, action, files, phpredis, baseline: before, this: after, ratio });
      }
    }
    await KaskProcess.killAll();
  }
  console.log('The median time for the session, in milliseconds. The ratio is this / baseline.');
  console.table(table);
} finally {
  site.stop();
  await Promise.all([KaskProcess.killAll(), redis.stop(), cluster.stop()]);
}
