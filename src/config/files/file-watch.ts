import { statSync } from 'node:fs';
import { errorCode } from './files.js';

/**
 * How often the files are polled. Unlike inotify, polling notices when Kubernetes replaces a symbolic link.
 */
const INTERVAL_MS = 1_000;

/**
 * Watches files from its construction on. Create it before reading them, so that no change is missed. This
 * class is not a provider, because the configuration file is read, and so has to be watched, before Nest
 * starts.
 */
export class FileWatch {
  /** The versions of the files at the last call of `onChange`, or else at construction. */
  private reported: string | undefined;
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly files: readonly string[]) {
    this.reported = files.map(readVersion).join();
  }

  /**
   * Starts polling, and calls `onChange` after each change. The call waits until the files have been stable
   * for a second, because related files, such as a certificate and its key, are replaced one after the other.
   *
   * @param onFailure is called if `onChange` throws or rejects, which would otherwise end the process. The
   * fault omits the message of the exception, which may quote a secret from the file.
   */
  follow(onChange: () => unknown, onFailure: (fault: string) => void): void {
    if (this.files.length === 0) return;
    let previous = this.reported;
    const report = async (): Promise<void> => {
      try {
        await onChange();
      } catch (error) {
        onFailure(`the reload failed with ${(error as Error).name} (${errorCode(error)})`);
      }
    };
    this.timer = setInterval(() => {
      const current = this.files.map(readVersion).join();
      const isStable = current === previous;
      previous = current;
      if (!isStable || current === this.reported) return;
      this.reported = current;
      void report();
    }, INTERVAL_MS).unref();
  }

  /** Makes the next poll treat the files as changed. */
  markChanged(): void {
    this.reported = undefined;
  }

  close(): void {
    clearInterval(this.timer);
  }
}

/** Returns a text that changes whenever the file changes; it is empty if the file cannot be found. */
function readVersion(file: string): string {
  try {
    // Unlike mtime, ctime also changes when an operator corrects the owner or the mode.
    const { ino, ctimeMs, size } = statSync(file);
    return `${ino} ${ctimeMs} ${size}`;
  } catch {
    return '';
  }
}
