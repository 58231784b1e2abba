import { spawnSync } from 'node:child_process';
import { REPOSITORY } from '../test/harness/repository.js';

it.each([
  ['saturatde', 'unknown row: saturatde'],
  ['--rounds none', '--rounds needs a positive integer'],
  ['--other before', '--other needs NAME=FILE'],
  ['saturated --write', '--write needs all rows, and no --other'],
  ['--other before=main.js --write', '--write needs all rows, and no --other'],
])('rejects "%s" before it measures anything', (args, message) => {
  const { status, stderr } = spawnSync(
    process.execPath,
    ['--import', 'tsx', 'bench/main.ts', ...args.split(' ')],
    // With an empty PATH, a benchmark that starts by mistake cannot find Go, and fails at once.
    { cwd: REPOSITORY, env: { PATH: '' }, encoding: 'utf8' },
  );
  expect(stderr).toContain(message);
  expect(status).toBe(64);
});
