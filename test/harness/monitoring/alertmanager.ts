import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { json } from 'node:stream/consumers';
import { parse, stringify } from 'yaml';
import { eventually, Hopeless } from '../poll.js';
import { freePort } from '../system/free-ports.js';
import { ProcessReaper } from '../system/process-reaper.js';
import { temporaryDirectory } from '../system/temporary-directory.js';
import { INHIBIT_RULES } from './alerts.js';
import { readRecipe } from './recipes.js';

const START_MS = 60_000;

/** The tests shorten the recipe's durations: each of its minutes lasts this many milliseconds. */
export const MINUTE_MS = 200;

type Labels = Record<string, string>;

interface Alert {
  labels: Labels;
  annotations?: Labels;
  /** Resolves the alert at this time. */
  endsAt?: Date;
}

interface Configuration {
  route: { routes: object[] };
  receivers: { name: string; webhook_configs: [{ url: string }] }[];
}

/** Pagers open one incident for each `groupKey`. */
interface Notification {
  receiver: string;
  groupKey: string;
  alerts: (Alert & { status: 'firing' | 'resolved' })[];
}

/** An Alertmanager with ops/prometheus/alertmanager.yml, and Kask's inhibition rules. */
export class Alertmanager {
  /** Each firing alert of each notification so far. */
  readonly received: (Alert & Omit<Notification, 'alerts'>)[] = [];

  private constructor(
    private readonly child: ChildProcess,
    private readonly reaper: ProcessReaper,
    private readonly origin: string,
    private readonly webhook: Server,
  ) {
    webhook.on('request', (request: IncomingMessage, response: ServerResponse) => {
      void json(request).then((body) => {
        const { receiver, groupKey, alerts } = body as Notification;
        for (const alert of alerts)
          if (alert.status === 'firing') this.received.push({ ...alert, receiver, groupKey });
        response.end();
      });
    });
  }

  /** `firstRoutes` is the YAML text of entries that precede the routes of the recipe. */
  static async start(firstRoutes = '[]'): Promise<Alertmanager> {
    const directory = temporaryDirectory();
    const webhook = createServer().listen(0, '127.0.0.1');
    await once(webhook, 'listening');
    const example = parseWithShortDurations(readRecipe('alertmanager.yml')) as Configuration;
    example.route.routes.unshift(...(parseWithShortDurations(firstRoutes) as object[]));
    for (const { webhook_configs } of example.receivers)
      webhook_configs[0].url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}`;
    const configuration = { ...example, inhibit_rules: INHIBIT_RULES };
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
    return new Alertmanager(child, reaper, `http://${address}`, webhook);
  }

  async post(alerts: Alert[]): Promise<void> {
    const response = await fetch(`${this.origin}/api/v2/alerts`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(alerts),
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
    this.webhook.close();
  }
}

/** Parses YAML, and shortens each duration, such as `30m`, by the scale of MINUTE_MS. */
function parseWithShortDurations(text: string): unknown {
  const minutes = { s: 1 / 60, m: 1, h: 60 };
  return parse(
    text.replace(
      /: (\d+)([smh])$/gm,
      (_, count: string, unit: keyof typeof minutes) =>
        `: ${Math.ceil(Number(count) * minutes[unit] * MINUTE_MS)}ms`,
    ),
  );
}
