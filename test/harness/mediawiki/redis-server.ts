import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { freePort } from '../system/free-ports.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

/** A Redis server that stores nothing on disk. */
export class RedisServer {
  private constructor(
    readonly port: number,
    private readonly reaper: ProcessReaper,
  ) {}

  static async start(): Promise<RedisServer> {
    const directory = temporaryDirectory();
    const port = await freePort();
    const settings = ['--bind', '127.0.0.1', '--port', String(port), '--save', '', '--dir', directory];
    const server = spawn('redis-server', settings, { stdio: ['ignore', 'pipe', 'ignore'] });
    const reaper = new ProcessReaper(directory);
    reaper.watch([server.pid as number]);
    for await (const text of server.stdout.setEncoding('utf8'))
      if (String(text).includes('Ready to accept connections')) return new RedisServer(port, reaper);
    await once(server, 'close');
    throw new Error('Redis did not start');
  }

  keys(): string[] {
    return this.run('keys', '*').split('\n').filter(Boolean);
  }

  run(...command: string[]): string {
    return execFileSync('redis-cli', ['-h', '127.0.0.1', '-p', String(this.port), ...command], {
      encoding: 'utf8',
    });
  }

  async stop(): Promise<void> {
    await this.reaper.finish();
  }
}
