import { spawn } from 'node:child_process';
import path from 'node:path';
import { originOf } from '../test/harness/mediawiki/mediawiki.js';
import { temporaryDirectory } from '../test/harness/system/temporary-directory.js';

/** A session handler: `files`, `redis` or the directory of a Kask client, and the address of its store. */
export interface Handler {
  client: string;
  url: string;
}

export interface PageRequest extends Handler {
  /** Empty for a new session. */
  id: string;
  action: 'fill' | 'unchanged' | 'changed';
  /** The size of a new session. A row has about 75 bytes. */
  rows?: number;
  /** How long the page keeps its session open. */
  workMs?: number;
}

export interface Page {
  /** The time that the page has spent on its session. */
  nanoseconds: number;
  id: string;
  /** How many pages have changed the session since it was filled. */
  changes: number;
}

/** Serves php-page.php with several of PHP's own servers, which run one page at a time. */
export class PhpSite {
  private constructor(
    private readonly idle: string[],
    readonly stop: () => void,
  ) {}

  static async start(workers: number): Promise<PhpSite> {
    // PHP-FPM has the opcode cache too.
    const settings = ['-d', 'opcache.enable_cli=1', '-d', `session.save_path=${temporaryDirectory()}`];
    const args = [...settings, '-S', '127.0.0.1:0', path.join(import.meta.dirname, 'php-page.php')];
    const servers = Array.from({ length: workers }, () =>
      spawn('php', args, { stdio: ['ignore', 'ignore', 'pipe'] }),
    );
    const origins = await Promise.all(servers.map((server) => originOf(server)));
    return new PhpSite(origins, () => servers.forEach((server) => server.kill()));
  }

  /** Rejects if the page fails, or if all workers are busy. */
  async page({ rows = 10, workMs = 0, ...request }: PageRequest): Promise<Page> {
    const origin = this.idle.pop();
    if (!origin) throw new Error('All workers are busy');
    try {
      const query = new URLSearchParams({ ...request, rows: `${rows}`, workMs: `${workMs}` });
      return (await (await fetch(`${origin}/?${query.toString()}`)).json()) as Page;
    } finally {
      this.idle.push(origin);
    }
  }
}
