import { randomBytes } from 'node:crypto';
import { renameSync, writeFileSync } from 'node:fs';

/** Writes encryption key files. The same name always gets the same secret. */
export class KeyFileWriter {
  private readonly secrets = new Map<string, string>();

  /** `lines` are without secrets, such as `value a`. Replaces the file in one step, as Kubernetes does. */
  write(file: string, lines: readonly string[]): void {
    const text = lines.map((line) => `${line}: ${this.secretOf(line)}\n`).join('');
    writeFileSync(`${file}.new`, text, { mode: 0o600 });
    renameSync(`${file}.new`, file);
  }

  private secretOf(name: string): string {
    const secret = this.secrets.get(name) ?? randomBytes(32).toString('base64');
    this.secrets.set(name, secret);
    return secret;
  }
}
