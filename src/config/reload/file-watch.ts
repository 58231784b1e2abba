import { statSync } from 'node:fs';

/**
 * Notices changes of files from its construction on. Create it before reading them, so that no change is
 * missed. It polls, because inotify does not notice when Kubernetes replaces a symbolic link in a path.
 */
export class FileWatch {
  /** The versions of the files at the last poll that has returned `changed`, or else at construction. */
  private reported: string | undefined;
  /** The versions of the files at the last poll. */
  private previous: string;

  constructor(readonly paths: readonly string[]) {
    this.reported = this.previous = paths.map(readVersion).join();
  }

  /**
   * Returns `changed` once for each change. Until two polls in a row find the same files, it returns
   * `changing`, because related files, such as a certificate and its key, are replaced one after the other.
   */
  poll(): 'unchanged' | 'changing' | 'changed' {
    const current = this.paths.map(readVersion).join();
    const isStable = current === this.previous;
    this.previous = current;
    if (!isStable) return 'changing';
    if (current === this.reported) return 'unchanged';
    this.reported = current;
    return 'changed';
  }

  /** Makes the next poll treat the files as changed. */
  markChanged(): void {
    this.reported = undefined;
  }
}

/** Returns a text that changes whenever the file changes; it is empty if the file cannot be found. */
function readVersion(file: string): string {
  try {
    // Follows links at each call: Kubernetes leaves the file's own link alone, and replaces `..data` behind
    // it. Unlike mtime, ctime also changes when an operator corrects the owner or the mode.
    const { ino, ctimeMs, size } = statSync(file);
    return `${ino} ${ctimeMs} ${size}`;
  } catch {
    return '';
  }
}
