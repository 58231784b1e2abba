// Times each command and each client once on a store, and once on a ten times larger one. The CPU time is
// that of the command or client and the service together, without Cassandra. Needs Java, PHP and mmdebstrap.
// Usage: npm run --silent build && npx tsx bench/store-sizes.ts [SESSIONS] [embedded|cassandra]

import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { KaskClient } from '../clients/typescript/src/kask-client.js';
import { withClient } from '../test/harness/cassandra/node-client.js';
import { runPhp } from '../test/harness/clients/php.js';
import { kaskExtension, MediaWiki } from '../test/harness/mediawiki/mediawiki.js';
import { eventually } from '../test/harness/poll.js';
import { REPOSITORY } from '../test/harness/repository.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { writeConfig } from '../test/harness/service/service.js';
import { fillStore, keyOf } from '../test/harness/storage/embedded-file.js';
import { freePorts } from '../test/harness/system/free-ports.js';
import { temporaryDirectory } from '../test/harness/system/temporary-directory.js';
import { cpuSeconds } from './load.js';
import { DATACENTER, KEYSPACE, startCassandra } from './peers.js';

const VALUE = 'x'.repeat(1_000);
/** Each client writes, reads and deletes this many sessions. */
const CLIENT_KEYS = Array.from({ length: 100 }, (_, i) => `client${i}`);
const PHP_CLIENT = `require $argv[1];
$client = new Kask\\KaskClient($argv[2]);
foreach (array_slice($argv, 4) as $key) {
    $client->set($key, $argv[3], 60);
    $client->get($key) ?? exit(1);
    $client->delete($key);
}`;
/** Cassandra refuses a batch of more than 50 KiB. */
const ROWS_PER_BATCH = 40;

interface Store {
  settings: object;
  /** The commands that only this store has. */
  commands: string[];
  /** Fills the empty store. */
  fill: (count: number) => Promise<void>;
  stop?: () => Promise<void>;
}

const STORES: Record<string, () => Store | Promise<Store>> = {
  embedded() {
    const directory = temporaryDirectory();
    const fill = (count: number) => fillStore(directory, count);
    return { settings: { storage: 'embedded', embedded: { path: directory } }, commands: [], fill };
  },
  async cassandra() {
    const cluster = await startCassandra({ [DATACENTER]: 1 });
    const query = `INSERT INTO ${KEYSPACE}.values (key, value) VALUES (?, ?) USING TTL 86400`;
    const insert = (i: number) => ({ query, params: [keyOf(i), Buffer.from(VALUE)] });
    return {
      settings: { cassandra: { hosts: cluster.contactPoints, keyspace: KEYSPACE, local_dc: DATACENTER } },
      commands: ['schema print', 'schema check', 'schema apply'],
      fill: (count) =>
        withClient(cluster.contactPoints[0]!, { authentication: false }, async (client) => {
          for (let start = 0; start < count; start += ROWS_PER_BATCH) {
            const rows = Array.from({ length: ROWS_PER_BATCH }, (_, i) => insert(start + i));
            await client.batch(rows, { prepare: true, logged: false });
          }
        }),
      stop: () => cluster.stop(),
    };
  },
};

/** Returns the CPU time of this process and of its ended children, in seconds. Source: proc_pid_stat(5). */
function ownCpuSeconds(): number {
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ')[1]!.split(' ');
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) / 100;
}

async function measure(store: Store): Promise<Map<string, { seconds: number; cpu: number }>> {
  const results = new Map<string, { seconds: number; cpu: number }>();
  const directory = temporaryDirectory();
  const [port, managementPort] = await freePorts(2);
  const settings = {
    ...store.settings,
    listen_port: port,
    management: { listen_address: '127.0.0.1', listen_port: managementPort },
    depool_file: path.join(directory, 'depooled'),
    log_key_file: path.join(directory, 'log.key'),
  };
  writeFileSync(settings.log_key_file, randomBytes(32).toString('base64'), { mode: 0o600 });
  const config = writeConfig(directory, settings);
  let kask: KaskProcess | undefined;

  async function time(name: string, action: () => Promise<unknown>): Promise<void> {
    const cpu = () => ownCpuSeconds() + (kask?.isRunning ? cpuSeconds(kask.pid) : 0);
    const [start, cpuStart] = [performance.now(), cpu()];
    await action();
    results.set(name, { seconds: (performance.now() - start) / 1_000, cpu: cpu() - cpuStart });
  }

  function command(words: string): Promise<unknown> {
    const args = ['--config', config.file, ...words.split(' ')];
    const running = promisify(execFile)(path.join(REPOSITORY, 'dist/main.js'), args);
    running.child.stdin?.on('error', () => undefined).end('key');
    return running;
  }

  await time('start until ready', async () => {
    const { management } = (kask = await KaskProcess.start(settings));
    await eventually(async () => {
      if (!(await fetch(`${management}/healthz/ready`)).ok) throw new Error('Kask is not ready');
    }, 60_000);
  });
  const url = kask!.url('');
  await time('Node.js client', async () => {
    const client = new KaskClient({ url });
    for (const key of CLIENT_KEYS) {
      await client.set(key, VALUE);
      await client.get(key);
      await client.delete(key);
    }
    client.close();
  });
  const autoload = path.join(REPOSITORY, 'clients/php/autoload.php');
  await time('PHP client', () => runPhp(['-r', PHP_CLIENT, autoload, url, VALUE, ...CLIENT_KEYS]));
  const calls = CLIENT_KEYS.flatMap((key) => [
    ['set', key, VALUE, 60],
    ['get', key],
    ['delete', key],
  ]);
  await wiki.callClient(kaskExtension({ url }), []); // Compiles MediaWiki.
  await time('MediaWiki', async () => {
    const answers = await wiki.callClient(kaskExtension({ url }), calls);
    if (answers.some(({ result }) => !result)) throw new Error('A call of MediaWiki has failed');
  });
  await time('GET /metrics', async () => (await fetch(`${kask!.management}/metrics`)).text());
  const commands = ['--check-config', '--hash-key', 'doctor', 'top', 'depool', 'pool', 'namespace list'];
  for (const words of [...commands, ...store.commands]) await time(words, () => command(words));
  await kask!.stop();
  await time('namespace empty', () => command('namespace empty other --yes'));
  return results;
}

const [sessions = '20000', only] = process.argv.slice(2);
const rounded = (value: number): number => Number(value.toFixed(2));
const wiki = await MediaWiki.install();
try {
  for (const name of only ? [only] : Object.keys(STORES)) {
    const store = await STORES[name]!();
    try {
      await store.fill(Number(sessions));
      const small = await measure(store);
      await store.fill(Number(sessions) * 10);
      const table = [...(await measure(store))].map(([action, large]) => ({
        [name]: action,
        'small, s': rounded(small.get(action)!.seconds),
        'large, s': rounded(large.seconds),
        'small, CPU s': rounded(small.get(action)!.cpu),
        'large, CPU s': rounded(large.cpu),
        'ratio of CPU time': rounded(large.cpu / small.get(action)!.cpu),
      }));
      console.table(table);
    } finally {
      await KaskProcess.killAll();
      await store.stop?.();
    }
  }
} finally {
  await wiki.remove();
}
