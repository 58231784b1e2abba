import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { ProcessReaper } from '../system/process-reaper.js';
import { REPOSITORY } from '../repository.js';
import { type Config, Service, writeConfig } from './service.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

const MAIN = path.join(REPOSITORY, 'dist/main.js');

export type { LogLine } from './service.js';

export interface KaskOptions {
  env?: Record<string, string>;
  args?: string[];
  cwd?: string;
  /** An empty directory for the configuration file. It is removed when the process ends. */
  directory?: string;
  /** A command that the service runs under, such as `unshare --mount`. */
  under?: string[];
  /** Command to run instead of the built service. */
  program?: (configFile: string) => string[];
  startTimeoutMs?: number;
  /** A shell command that cleans up after the process has ended. */
  lastCommand?: string;
}

/** A process of the built service. */
export class KaskProcess extends Service {
  private static readonly running = new Set<KaskProcess>();
  readonly exited: Promise<number | null>;

  private constructor(
    private readonly child: ChildProcess,
    directory: string,
    config: Config,
    lastCommand?: string,
  ) {
    super(config);
    child.stdout?.setEncoding('utf8').on('data', (text: string) => (this.stdout += text));
    child.stderr?.setEncoding('utf8').on('data', (text: string) => (this.stderr += text));
    KaskProcess.running.add(this);
    const reaper = new ProcessReaper(directory, lastCommand);
    reaper.watch([this.pid]);
    this.exited = once(child, 'close').then(async ([code]) => {
      KaskProcess.running.delete(this);
      reaper.watch([]);
      await reaper.finish();
      return code as number | null;
    });
  }

  /** Starts the service without waiting until it listens. */
  static spawn(settings: Record<string, unknown>, options: KaskOptions = {}): KaskProcess {
    const directory = options.directory ?? temporaryDirectory();
    const config = writeConfig(directory, settings);
    const program = options.program?.(config.file) ?? [MAIN, '--config', config.file];
    const command = [...(options.under ?? []), ...program, ...(options.args ?? [])];
    const child = spawn(command[0] as string, command.slice(1), {
      env: { ...process.env, ...options.env },
      cwd: options.cwd ?? directory,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    return new KaskProcess(child, directory, config, options.lastCommand);
  }

  /** Resolves when the service listens, and has connected to Cassandra or failed to. */
  static async start(settings: Record<string, unknown>, options: KaskOptions = {}): Promise<KaskProcess> {
    const kask = KaskProcess.spawn(settings, options);
    await kask.untilStarted(options.startTimeoutMs ?? 60_000).catch((error: unknown) => {
      void kask.kill();
      throw error;
    });
    return kask;
  }

  /** Cleans up after failed tests. */
  static async killAll(): Promise<void> {
    await Promise.all([...KaskProcess.running].map((kask) => kask.kill()));
  }

  get pid(): number {
    return this.child.pid as number;
  }

  get isRunning(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  /** Sends SIGTERM and resolves with the exit code. */
  async stop(): Promise<number | null> {
    this.signal('SIGTERM');
    return this.exited;
  }

  /** Sends SIGKILL. */
  async kill(): Promise<void> {
    this.signal('SIGKILL');
    await this.exited;
  }

  private async untilStarted(timeoutMs: number): Promise<void> {
    const listening = await this.waitForLog(({ msg }) => msg === 'listening', timeoutMs);
    this.origin = listening.origin as string;
    this.management = (listening.management ?? '') as string;
    await this.untilConnectionAttempted(timeoutMs);
  }
}
