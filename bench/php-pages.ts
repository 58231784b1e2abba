// Times the session of a PHP page with PHP's files, the client of another checkout, and this one, in turns.
// Usage: npm run --silent build && npx tsx bench/php-pages.ts BASELINE_FOLDER [ROUNDS]

import { spawn } from 'node:child_process';
import path from 'node:path';
import { originOf } from '../test/harness/mediawiki/mediawiki.js';
import { REPOSITORY } from '../test/harness/repository.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { temporaryDirectory } from '../test/harness/system/temporary-directory.js';

/** A row has about 75 bytes. */
const ROWS = [10, 100, 1_000, 4_000];
const ACTIONS = ['unchanged', 'changed'];
const WARM_UP_ROUNDS = 5;

const [baseline, rounds = '100'] = process.argv.slice(2);
if (!baseline) throw new Error('Usage: tsx bench/php-pages.ts BASELINE_FOLDER [ROUNDS]');
const clients = ['', path.resolve(baseline, 'clients/php'), path.join(REPOSITORY, 'clients/php')];

const median = (values: number[]): number => values.sort((a, b) => a - b)[values.length >> 1] ?? NaN;
const rounded = (value: number): number => Number(value.toFixed(2));

/** Returns the median milliseconds of a page with each client. */
async function measure(origin: string, query: Record<string, string>): Promise<number[]> {
  async function page(more: Record<string, string>) {
    const response = await fetch(`${origin}/?${new URLSearchParams({ ...query, ...more }).toString()}`);
    return (await response.json()) as { nanoseconds: number; id: string };
  }
  const runs = [];
  for (const client of clients)
    runs.push({ client, id: (await page({ client, id: '', action: 'fill' })).id, times: [] as number[] });
  for (let round = -WARM_UP_ROUNDS; round < Number(rounds); round++) {
    for (const { client, id, times } of round % 2 ? runs : [...runs].reverse()) {
      const { nanoseconds } = await page({ client, id });
      if (round >= 0) times.push(nanoseconds / 1e6);
    }
  }
  return runs.map(({ times }) => median(times));
}

const kask = await KaskProcess.start({ storage: 'embedded' });
// PHP-FPM has the opcode cache too.
const settings = ['-d', 'opcache.enable_cli=1', '-d', `session.save_path=${temporaryDirectory()}`];
const php = spawn('php', [...settings, '-S', '127.0.0.1:0', path.join(import.meta.dirname, 'php-page.php')], {
  stdio: ['ignore', 'ignore', 'pipe'],
});
try {
  const origin = await originOf(php);
  const table = [];
  for (const rows of ROWS) {
    for (const action of ACTIONS) {
      const query = { kask: kask.url(''), rows: String(rows), action };
      const [files = NaN, before = NaN, after = NaN] = await measure(origin, query);
      table.push({
        rows,
        page: action,
        'files, ms': rounded(files),
        'baseline, ms': rounded(before),
        'this, ms': rounded(after),
        'this / baseline': rounded(after / before),
        'this / files': rounded(after / files),
      });
    }
  }
  console.table(table);
} finally {
  php.kill();
  await kask.stop();
}
