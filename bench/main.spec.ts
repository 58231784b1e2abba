import { spawnSync } from 'node:child_process';
import path from 'node:path';
import { REPOSITORY } from '../test/harness/repository.js';

it.each([
  ['saturatde', 'unknown row: saturatde'],
  ['--ronuds 3', "Unknown option '--ronuds'"],
  ['--rounds', "Option '--rounds <value>' argument missing"],
  ['--rounds none', '--rounds needs a positive integer'],
  ['--other before', '--other needs NAME=FILE'],
  ['--other before=a=b.js', `no such file: ${path.join(REPOSITORY, 'a=b.js')}`],
  ['--other before=bench', 'not an executable file'],
  ['--other before=bench/main.ts', 'not an executable file'],
  ['--other kask=.ci/run', '--other cannot use the name kask'],
  ['--other a=.ci/run --other a=.ci/run', '--other cannot use the name a'],
  ['saturated --write', '--write takes no other arguments'],
  ['--rounds 1 --write', '--write takes no other arguments'],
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
