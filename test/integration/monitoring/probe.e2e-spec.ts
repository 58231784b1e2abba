// Runs the probe in ops/prometheus with a real blackbox exporter and Prometheus, and mutual TLS.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, createServer, type Server } from 'node:net';
import path from 'node:path';
import { pipeline } from 'node:stream';
import { parse } from 'yaml';
import { createCertificates } from '../../harness/http/certificates.js';
import { Prometheus } from '../../harness/monitoring/prometheus.js';
import { readRecipe } from '../../harness/monitoring/recipes.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { freePort } from '../../harness/system/free-ports.js';
import { ProcessReaper } from '../../harness/system/process-reaper.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(180_000);

const PATIENCE_MS = 60_000;

const modules = readRecipe('probe-module.yml');
const scrape = readRecipe('probe-scrape.yml');
const rules = readRecipe('probe-rules.yml');
const directory = temporaryDirectory();
const reaper = new ProcessReaper(directory);
const certificates = createCertificates({ names: ['sessions.example.org'] });

let kask: KaskProcess;
let balancer: Server;
let balancerPort: number;
let exporter: ChildProcess;
let prometheus: Prometheus;

beforeAll(async () => {
  kask = await KaskProcess.start({
    storage: 'embedded',
    embedded: { path: path.join(directory, 'store') },
    tls: {
      cert: certificates.serverCertificate,
      key: certificates.serverKey,
      client_ca: certificates.ca,
      client_auth: 'required',
    },
    authentication: 'required',
    authorization: { clients: { client: { may: ['read'] } } },
    management: { listen_address: '127.0.0.1', listen_port: 0 },
  });
  const { host, port } = new URL(kask.origin);
  balancerPort = await freePort();
  balancer = createServer((client) => pipeline(client, connect(Number(port), '127.0.0.1'), client, () => {}));
  balancer.listen(balancerPort, '127.0.0.1');

  const file = path.join(directory, 'blackbox.yml');
  writeFileSync(
    file,
    modules
      .replace('/etc/wiki/ca.crt', certificates.ca)
      .replace('/etc/wiki/client.crt', certificates.clientCertificate)
      .replace('/etc/wiki/client.key', certificates.clientKey),
  );
  const address = `127.0.0.1:${await freePort()}`;
  const options = [`--config.file=${file}`, `--web.listen-address=${address}`];
  exporter = spawn('prometheus-blackbox-exporter', options, { stdio: 'ignore' });
  reaper.watch([exporter.pid as number]);

  const { scrape_configs } = parse(
    scrape
      .replace('30s', '1s')
      .replaceAll(/wiki\d.example.org:9115/g, address)
      .replaceAll(/kask\d.example.org:8080/g, host)
      .replace('sessions.example.org:8080', `127.0.0.1:${balancerPort}`),
  ) as { scrape_configs: object[] };
  const targets = [{ job: 'kask', address: new URL(kask.management).host }];
  prometheus = await Prometheus.start(targets, rules, scrape_configs);
  await eventually(async () => {
    expect(await prometheus.query('count(sum_over_time(probe_success[1m]) > 2) and min(up)')).toHaveLength(1);
  }, PATIENCE_MS);
});

afterAll(async () => {
  await prometheus?.stop();
  if (exporter?.kill()) await once(exporter, 'exit');
  balancer?.close();
  await kask?.stop();
  reaper.watch([]);
  await reaper.finish();
});

it('changes no metric of sessions, so that no number of probes causes or hides an alert', async () => {
  const metrics = await (await fetch(`${kask.management}/metrics`)).text();
  const counters = metrics.match(/^(http_requests|kask_namespace_operations)_total.*/gm)!;
  expect(counters.filter((line) => !line.endsWith(' 0'))).toEqual([]);
});

it('names a dead load balancer, although each host answers', async () => {
  const { groups } = parse(rules) as { groups: [{ rules: [{ expr: string }] }] };
  const untilFailing = (urls: string[]) =>
    eventually(async () => {
      expect((await prometheus.query(groups[0].rules[0].expr)).map(({ metric }) => metric.url)).toEqual(urls);
    }, PATIENCE_MS);
  await untilFailing([]);
  balancer.close();
  await untilFailing([`https://127.0.0.1:${balancerPort}/healthz`]);
});
