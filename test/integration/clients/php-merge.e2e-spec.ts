import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { createInterface } from 'node:readline';
import * as fc from 'fast-check';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

// A plan describes a session, and what a fast and a slow page do to its parts. No value is changed by both.

jest.setTimeout(120_000);

const CASES = path.join(REPOSITORY, 'test/harness/clients/php-merge-cases.php');

const page = fc.constantFrom(null, 'fast', 'slow');
const typed = (type: string, value: fc.Arbitrary<unknown>) => fc.record({ type: fc.constant(type), value });
const value = fc.oneof(
  typed('json', fc.oneof(fc.integer(), fc.boolean(), fc.constantFrom('', '";}', 'a|i:1;', 'r:1;', 'Žofie'))),
  typed(
    'bytes',
    fc.uint8Array().map((bytes) => Buffer.from(bytes).toString('hex')),
  ),
  typed('float', fc.double({ noNaN: true }).map(String)),
  fc.constantFrom({ type: 'enum' }, { type: 'shared' }),
);
const leaf = fc.record({ kind: fc.constant('leaf'), before: value, after: value, setBy: page });
const listChange = fc.record({ renumbers: fc.boolean(), addsRows: fc.array(fc.boolean(), { maxLength: 3 }) });
const NAMES = fc.constantFrom('a', 'b', 'user', 'cart', 'x y');
const IDS = fc.integer({ min: 1, max: 6 });

/** Returns the plans of values with at most `depth` levels below them. */
function plans(depth: number): fc.Arbitrary<{ kind: string }> {
  if (depth === 0) return leaf;
  const inner = plans(depth - 1);
  const item = fc.oneof(
    fc.record({ row: fc.option(inner, { freq: 2 }), removedBy: fc.constant(null) }),
    fc.record({ row: fc.constantFrom(null, untouched), removedBy: page }),
  );
  const list = fc.record({
    kind: fc.constant('list'),
    items: fc.array(item, { maxLength: 4 }),
    // With 2, the keys have gaps, as after unset().
    step: fc.constantFrom(1, 1, 2),
    fast: listChange,
    slow: listChange,
  });
  return fc.oneof(
    leaf,
    list,
    mapOf('map', NAMES, inner),
    mapOf('map', IDS, inner),
    mapOf('object', NAMES, inner),
  );
}

const untouched = { kind: 'leaf', before: { type: 'json', value: 1 }, setBy: null };

function mapOf(kind: string, key: fc.Arbitrary<string | number>, inner: fc.Arbitrary<{ kind: string }>) {
  const entry = fc.oneof(
    { weight: 3, arbitrary: inner },
    { weight: 1, arbitrary: page.map((removedBy) => ({ ...untouched, removedBy })) },
    { weight: 1, arbitrary: leaf.map((plan) => ({ ...plan, isNew: true })) },
    // Both pages may create this list.
    {
      weight: key === NAMES ? 1 : 0,
      arbitrary: fc
        .record({ fast: listChange, slow: listChange })
        .map((changes) => ({ kind: 'list', items: [], isNew: true, ...changes })),
    },
  );
  const entries = fc.uniqueArray(fc.tuple(key, entry), {
    selector: ([name]) => name,
    minLength: 1,
    maxLength: 4,
  });
  return fc.record({ kind: fc.constant(kind), entries });
}

let kask: KaskProcess;

beforeAll(async () => {
  kask = await KaskProcess.start({ storage: 'embedded' });
});
afterAll(() => kask?.stop());

it.each([
  ['php', 1],
  ['php_serialize', 2],
  ['php_binary', 3],
])(
  'overlapping pages without a conflict end as if they had run in turn, with %s',
  async (serializer, seed) => {
    const settings = [`session.save_path=${temporaryDirectory()}`, 'error_reporting=E_ALL & ~E_DEPRECATED'];
    const php = spawn('php', [...settings.flatMap((each) => ['-d', each]), CASES, kask.url(''), serializer], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const ended = once(php, 'close');
    const lines = createInterface(php.stdout)[Symbol.asyncIterator]();
    const property = fc.property(mapOf('map', NAMES, plans(3)), async (plan) => {
      php.stdin.write(`${JSON.stringify(plan)}\n`);
      const { overlapping, inTurn } = JSON.parse(String((await lines.next()).value)) as Record<
        string,
        unknown
      >;
      expect(overlapping).toEqual(inTurn);
    });
    await fc.assert(property, { seed, numRuns: 80 }).finally(() => php.stdin.end());
    expect(await ended).toEqual([0, null]);
  },
);
