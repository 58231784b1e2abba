import path from 'node:path';
import * as fc from 'fast-check';
import { CassandraCluster } from '../../harness/cassandra/cluster.js';
import { PhpFpm } from '../../harness/clients/php-fpm.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { untilReady } from '../../harness/service/readiness.js';

// Random pages run at once under PHP-FPM, all with the same cookie. What they read and leave has to be the
// same as with PHP's files, for some order of the pages.

jest.setTimeout(600_000);

const SCRIPT = path.join(REPOSITORY, 'test/harness/clients/php-turns.php');
const MAX_PAGES = 4;
const CHANGES = ['log-in', 'second-factor', 'buy', 'unset-user', 'abort'];

interface Page {
  actions: string[];
  name: string;
  /** How long the page keeps its session open, so that the pages overlap. */
  workMs: number;
}

function pagesWith(...more: string[]): fc.Arbitrary<Page[]> {
  const actions = fc.array(fc.constantFrom(...CHANGES, ...more), { maxLength: 3 });
  return fc
    .array(fc.record({ actions, workMs: fc.integer({ min: 5, max: 40 }) }), {
      minLength: 2,
      maxLength: MAX_PAGES,
    })
    .map((pages) => pages.map((page, i) => ({ ...page, name: `page ${i}` })));
}

/**
 * A page that copies its session to a new id has released the old one. If the next page ends the old session
 * at once, the handler takes that for an earlier logout, and drops the copy. So these actions stay apart.
 */
const BURSTS = fc.oneof(
  { arbitrary: pagesWith('new-id', 'clear', 'destroy'), weight: 3 },
  { arbitrary: pagesWith('copy-to-new-id'), weight: 1 },
);

let fpm: PhpFpm;

beforeAll(async () => {
  fpm = await PhpFpm.start(`pm.max_children = ${MAX_PAGES}`);
});
afterAll(() => fpm?.stop());

async function ask(task: string, input: object): Promise<unknown> {
  const { status, body } = await fpm.request(SCRIPT, { form: JSON.stringify({ task, ...input }) });
  if (status !== 200) throw new Error(`The page failed: ${fpm.log}`);
  return JSON.parse(body);
}

function ordersOf(items: number[]): number[][] {
  if (items.length === 0) return [[]];
  return items.flatMap((first) =>
    ordersOf(items.filter((item) => item !== first)).map((rest) => [first, ...rest]),
  );
}

/** The pages of a burst use the processes in turn. */
async function expectSomeOrder(processes: KaskProcess[], pages: Page[]): Promise<void> {
  const at = (i: number) => ({ kaskUrl: processes[i % processes.length]!.url('') });
  const id = await ask('create', at(0));
  const results = await Promise.all(pages.map((page, i) => ask('page', { ...at(i), id, page })));
  const withFiles = await ask('orders', { pages, orders: ordersOf([...pages.keys()]) });
  expect(withFiles).toContainEqual(await ask('outcome', { ...at(1), id, results }));
}

function checkBursts(processes: KaskProcess[], options: { seed: number; numRuns: number }): Promise<void> {
  const property = fc.asyncProperty(BURSTS, (pages) => expectSomeOrder(processes, pages));
  return fc.assert(property, { ...options, endOnFailure: true });
}

it('overlapping pages take turns with the embedded store', async () => {
  const kask = await KaskProcess.start({ storage: 'embedded' });
  await checkBursts([kask], { seed: 1, numRuns: 60 }).finally(() => kask.stop());
});

describe('with two processes on three Cassandra nodes, overlapping pages take turns', () => {
  let cluster: CassandraCluster;
  const processes: KaskProcess[] = [];

  beforeAll(async () => {
    cluster = await CassandraCluster.start({ datacenters: { eqiad: 3 } });
    await cluster.createSessionTables('sessions');
    // The default timeouts would fail pages on a busy machine.
    const settings = {
      request_timeout_ms: 20_000,
      cassandra: {
        hosts: cluster.contactPoints,
        keyspace: 'sessions',
        local_dc: 'eqiad',
        query_timeout_ms: 10_000,
      },
    };
    processes.push(await KaskProcess.start(settings), await KaskProcess.start(settings));
    for (const kask of processes) await untilReady(kask);
  });
  afterAll(async () => {
    await Promise.all(processes.map((kask) => kask.stop()));
    await cluster?.stop();
  });

  it('while all nodes respond', () => checkBursts(processes, { seed: 2, numRuns: 10 }));

  it('while a node is frozen, and after it has thawed', async () => {
    const node = cluster.nodes[2]!;
    cluster.freeze(node);
    await checkBursts(processes, { seed: 3, numRuns: 20 }).finally(() => cluster.thaw(node));
    await checkBursts(processes, { seed: 4, numRuns: 5 });
  });
});
