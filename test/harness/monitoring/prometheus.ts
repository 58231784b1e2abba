import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { stringify } from 'yaml';
import { eventually, Hopeless } from '../poll.js';
import { freePort } from '../system/free-ports.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { temporaryDirectory } from '../system/temporary-directory.js';

const START_MS = 60_000;

export interface Target {
  job: string;
  address: string;
  labels?: Record<string, string>;
}

export interface Sample {
  metric: Record<string, string>;
  value: [number, string];
}

export interface EvaluatedRule {
  name: string;
  health: 'ok' | 'err' | 'unknown';
  lastError?: string;
  lastEvaluation: string;
  /** Only alerts have a state. */
  state?: 'inactive' | 'pending' | 'firing';
}

/** A Prometheus that scrapes every second. */
export class Prometheus {
  private constructor(
    private readonly child: ChildProcess,
    private readonly reaper: ProcessReaper,
    private readonly origin: string,
    private readonly directory: string,
  ) {}

  /** Scrapes the targets, and those of additional entries of `scrape_configs`. */
  static async start(
    targets: Target[],
    rules: string,
    jobs: object[] = [],
    program = 'prometheus',
  ): Promise<Prometheus> {
    const directory = temporaryDirectory();
    writeFileSync(path.join(directory, 'rules.yml'), rules);
    writeFileSync(path.join(directory, 'prometheus.yml'), configuration(targets, jobs));
    const port = await freePort();
    const address = `127.0.0.1:${port}`;
    const options = {
      'config.file': 'prometheus.yml',
      'storage.tsdb.path': 'data',
      'web.listen-address': address,
    };
    const args = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
    const child = spawn(program, [...args, '--web.enable-lifecycle'], {
      cwd: directory,
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    const reaper = new ProcessReaper(directory);
    reaper.watch([child.pid as number]);
    let said = '';
    child.stderr.setEncoding('utf8').on('data', (text: string) => (said += text));
    const prometheus = new Prometheus(child, reaper, `http://${address}`, directory);
    await eventually(async () => {
      if (child.exitCode !== null) throw new Hopeless(`Prometheus ended:\n${said}`);
      if (!(await fetch(`${prometheus.origin}/-/ready`)).ok) throw new Error('Prometheus is not ready');
    }, START_MS);
    return prometheus;
  }

  async query(expression: string): Promise<Sample[]> {
    const { result } = await this.ask<{ result: Sample[] }>(`query?query=${encodeURIComponent(expression)}`);
    return result;
  }

  metricNames(): Promise<string[]> {
    return this.ask('label/__name__/values');
  }

  async rules(): Promise<EvaluatedRule[]> {
    const { groups } = await this.ask<{ groups: { rules: EvaluatedRule[] }[] }>('rules');
    return groups.flatMap(({ rules }) => rules);
  }

  /** Replaces the rules, and keeps the stored series. */
  async replaceRules(rules: string): Promise<void> {
    writeFileSync(path.join(this.directory, 'rules.yml'), rules);
    const answer = await fetch(`${this.origin}/-/reload`, { method: 'POST' });
    if (!answer.ok) throw new Error(await answer.text());
  }

  async stop(): Promise<void> {
    this.child.kill('SIGTERM');
    await once(this.child, 'exit');
    this.reaper.watch([]);
    await this.reaper.finish();
  }

  private async ask<T>(what: string): Promise<T> {
    const answer = await fetch(`${this.origin}/api/v1/${what}`);
    const { data, error } = (await answer.json()) as { data: T; error?: string };
    if (error !== undefined) throw new Error(`${error}, of ${decodeURIComponent(what)}`);
    return data;
  }
}

function configuration(targets: Target[], jobs: object[]): string {
  return stringify({
    global: { scrape_interval: '1s', scrape_timeout: '1s' },
    rule_files: ['rules.yml'],
    scrape_configs: [
      ...targets.map(({ job, address, labels }) => ({
        job_name: job,
        static_configs: [{ targets: [address], labels }],
      })),
      ...jobs,
    ],
  });
}
