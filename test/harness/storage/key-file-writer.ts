import { hkdfSync, randomBytes } from 'node:crypto';
import { renameSync, writeFileSync } from 'node:fs';

/** Writes encryption key files. The same name always gets the same secret. */
export class KeyFileWriter {
  private readonly secrets = new Map<string, string>();

  /**
   * `lines` are without secrets, such as `value a` or `lost a`. Replaces the file in one step, as Kubernetes
   * does.
   */
  write(file: string, lines: readonly string[]): void {
    const text = lines.map((line) => `${this.complete(line)}\n`).join('');
    writeFileSync(`${file}.new`, text, { mode: 0o600 });
    renameSync(`${file}.new`, file);
  }

  private complete(line: string): string {
    const [kind, name = ''] = line.split(' ');
    if (kind !== 'lost') return `${line}: ${this.secretOf(line)}`;
    const secret = Buffer.from(this.secretOf(`value ${name}`), 'base64');
    const id = hkdfSync('sha256', secret, 'kask sealed value 1', 'id\0', 8);
    return `lost: ${Buffer.from(id).toString('hex')}`;
  }

  private secretOf(name: string): string {
    const secret = this.secrets.get(name) ?? randomBytes(32).toString('base64');
    this.secrets.set(name, secret);
    return secret;
  }
}
