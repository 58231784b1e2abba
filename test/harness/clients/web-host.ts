import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import path from 'node:path';
import { ProcessReaper } from '../system/process-reaper.js';

export const WEB_USER = 'www-data';
const NO_DNS = 'passwd: files\ngroup: files\nhosts: files\n';

/** The files of a machine on which the operator is root, and the clients of Kask run as `WEB_USER`. */
export class WebHost {
  /** The options of `spawn` that start a program as `WEB_USER`. */
  readonly user = { uid: idOf('-u'), gid: idOf('-g') };
  /** A command that gives a program the host names of `resolveOnly`. Empty before that is called. */
  resolver: string[] = [];
  private readonly directory: string;
  private readonly reaper: ProcessReaper;

  constructor() {
    if (userInfo().uid !== 0) throw new Error(`Only root can run the clients as ${WEB_USER}`);
    // TMPDIR can be a directory that only root can enter.
    this.directory = mkdtempSync('/tmp/kask-web-');
    chmodSync(this.directory, 0o755);
    this.reaper = new ProcessReaper(this.directory);
  }

  /** Lets these names resolve to 127.0.0.1, and all others fail, also in programs that already run. */
  resolveOnly(...names: string[]): void {
    const files = { hosts: names.map((name) => `127.0.0.1 ${name}\n`).join(''), 'nsswitch.conf': NO_DNS };
    const mounts = Object.entries(files).map(([name, content]) => {
      const file = path.join(this.directory, name);
      writeFileSync(file, content);
      chmodSync(file, 0o644);
      return `mount --bind ${file} /etc/${name}`;
    });
    this.resolver = ['unshare', '--mount', 'sh', '-ec', `${mounts.join('; ')}; exec "$@"`, 'sh'];
  }

  /** Creates an empty directory that belongs to `WEB_USER`, and returns its path. */
  newDirectory(): string {
    const directory = mkdtempSync(path.join(this.directory, 'files-'));
    chownSync(directory, this.user.uid, this.user.gid);
    return directory;
  }

  /** Gives a file, or a directory and its files, to `WEB_USER`. The files keep their modes. */
  handOver(file: string): void {
    execFileSync('chown', ['-R', `${WEB_USER}:`, file]);
  }

  /**
   * Returns the path of a copy that `WEB_USER` can read, because the repository and Node.js can be in a
   * directory that only root can enter. Copies have the same relative paths to each other as their originals.
   */
  copy(original: string): string {
    const copy = this.pathOfCopy(original);
    mkdirSync(path.dirname(copy), { recursive: true });
    execFileSync('cp', ['-RH', original, copy]);
    execFileSync('chmod', ['-R', 'a+rX', this.pathOfCopy('/')]);
    return copy;
  }

  pathOfCopy(original: string): string {
    return path.join(this.directory, 'copies', original);
  }

  remove(): Promise<void> {
    return this.reaper.finish();
  }
}

function idOf(option: '-u' | '-g'): number {
  return Number(execFileSync('id', [option, WEB_USER], { encoding: 'utf8' }));
}
