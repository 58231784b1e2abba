// Builds the service or the Node.js client before npm packs it, also for an install from a git URL. The
// argument is the npm script that builds the package in the working directory.
import { execFileSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '..');
const { env } = process;

function npm(...args: string[]): void {
  // The options of the calling command, such as `npm publish --dry-run`, are in the environment.
  const options = ['--prefix=.', '--global=false', '--dry-run=false', '--json=false'];
  // Standard output belongs to the calling command, which may print JSON.
  execFileSync(process.execPath, [env.npm_execpath as string, ...args, ...options], {
    cwd: ROOT,
    stdio: ['ignore', 2, 2],
  });
}

// `npm ci` in a clone runs `prepare` too, but without this variable.
if (env.npm_package_resolved === undefined) process.exit();

// npm prepares a git URL with a second `npm install`. Before npm 12, that one inherits --global, replaces the
// package with a link to a temporary clone, and reports success.
if (env._PACOTE_NO_PREPARE_ && env.npm_config_global === 'true') {
  console.error('npm 11 cannot install a git URL with --global. Run `npm pack URL`, and install that file');
  process.exit(1);
}

if (!existsSync(path.join(ROOT, 'node_modules/typescript'))) npm('ci', '--ignore-scripts');
rmSync('dist', { recursive: true, force: true });
npm('run', '--silent', process.argv[2] as string);
