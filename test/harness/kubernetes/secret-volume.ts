import fs from 'node:fs';
import path from 'node:path';
import { temporaryDirectory } from '../system/temporary-directory.js';

/** The files of all versions have the same modification time, so that it reveals no change. */
const MTIME = new Date('2020-01-01');

/**
 * A directory that is laid out and updated as the kubelet does for a Secret or a ConfigMap. Each file is a
 * link into `..data`, which is a link to the directory of the current version.
 */
export class SecretVolume {
  private readonly directory = temporaryDirectory();
  private current: string | undefined;
  private versions = 0;

  at(name: string): string {
    return path.join(this.directory, name);
  }

  /** Replaces all files in one step, and removes the directory of the previous version. */
  update(contents: Record<string, string>): void {
    const previous = this.current;
    this.current = `..2020_01_01_00_00_00.${++this.versions}`;
    fs.mkdirSync(this.at(this.current));
    for (const [name, content] of Object.entries(contents)) {
      const file = this.at(path.join(this.current, name));
      fs.writeFileSync(file, content, { mode: 0o600 });
      // A new file can get the inode of a removed one, and the clock of a file system advances in steps of
      // several milliseconds. Without a step, two quick versions could look the same.
      const { ctimeMs } = fs.statSync(file);
      do fs.utimesSync(file, MTIME, MTIME);
      while (fs.statSync(file).ctimeMs === ctimeMs);
    }
    fs.symlinkSync(this.current, this.at('..data_tmp'));
    fs.renameSync(this.at('..data_tmp'), this.at('..data'));
    if (previous) fs.rmSync(this.at(previous), { recursive: true });
    else for (const name of Object.keys(contents)) fs.symlinkSync(path.join('..data', name), this.at(name));
  }
}
