import { execFileSync } from 'node:child_process';
import { appendFileSync, cpSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../harness/repository.js';
import { temporaryDirectory } from '../harness/system/temporary-directory.js';

function check(cwd: string): void {
  const program = ['node_modules/tsx/dist/cli.mjs', 'scripts/copy-php-transport.ts'];
  const args = [...program.map((file) => path.join(REPOSITORY, file)), '--check'];
  execFileSync(process.execPath, args, { cwd, stdio: 'pipe' });
}

it("the MediaWiki extension has the PHP client's current transport", () => {
  expect(() => check(REPOSITORY)).not.toThrow();
});

it('a change of the transport that is not copied fails the check', () => {
  const clone = temporaryDirectory();
  for (const folder of ['clients/php', 'clients/mediawiki'])
    cpSync(path.join(REPOSITORY, folder), path.join(clone, folder), { recursive: true });
  appendFileSync(path.join(clone, 'clients/php/src/Transport.php'), '// A change\n');
  expect(() => check(clone)).toThrow('Generated/Transport.php is out of date');
});
