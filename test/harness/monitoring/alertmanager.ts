import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { stringify } from 'yaml';
import { eventually, Hopeless } from '../poll.js';
import { freePort } from '../system/free-ports.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { temporaryDirectory } from '../system/temporary-directory.js';
import { INHIBIT_RULES } from './alerts.js';

const START_MS = 60_000;

type Labels = Record<string, string>;

/** An Alertmanager with Kask's inhibition rules, which sends no notifications. */
export class Alertmanager {
  private constructor(
    private readonly child: ChildProcess,
    private readonly reaper: ProcessReaper,
    private readonly origin: string,
  ) {}

  static async start(): Promise<Alertmanager> {
    const directory = temporaryDirectory();
    const configuration = {
      route: { receiver: 'none' },
      receivers: [{ name: 'none' }],
      inhibit_rules: INHIBIT_RULES,
    };
    writeFileSync(path.join(directory, 'alertmanager.yml'), stringify(configuration));
    const address = `127.0.0.1:${await freePort()}`;
    const options = {
      'config.file': 'alertmanager.yml',
      'storage.path': 'data',
      'web.listen-address': address,
      'cluster.listen-address': '',
    };
    const args = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
    const child = spawn('prometheus-alertmanager', args, {
      cwd: directory,
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    const reaper = new ProcessReaper(directory);
    reaper.watch([child.pid as number]);
    let log = '';
    child.stderr.setEncoding('utf8').on('data', (text: string) => (log += text));
    await eventually(async () => {
      if (child.exitCode !== null) throw new Hopeless(`Alertmanager ended:\n${log}`);
      if (!(await fetch(`http://${address}/-/ready`)).ok) throw new Error('Alertmanager is not ready');
    }, START_MS);
    return new Alertmanager(child, reaper, `http://${address}`);
  }

  async fire(alerts: Labels[]): Promise<void> {
    const response = await fetch(`${this.origin}/api/v2/alerts`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(alerts.map((labels) => ({ labels }))),
    });
    if (!response.ok) throw new Error(await response.text());
  }

  /** Returns the labels of the alerts that no inhibition rule suppresses. */
  async notifying(): Promise<Labels[]> {
    const response = await fetch(`${this.origin}/api/v2/alerts?inhibited=false`);
    return ((await response.json()) as { labels: Labels }[]).map(({ labels }) => labels);
  }

  async stop(): Promise<void> {
    this.child.kill('SIGTERM');
    await once(this.child, 'exit');
    this.reaper.watch([]);
    await this.reaper.finish();
  }
}
