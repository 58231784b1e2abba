import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { createCertificates } from '../../harness/http/certificates.js';
import { ChartRelease } from '../../harness/kubernetes/chart-release.js';
import { EnvoyProcess } from '../../harness/kubernetes/envoy.js';
import { fetchHelm } from '../../harness/kubernetes/helm.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

const MAIN = path.join(REPOSITORY, 'dist/main.js');
const IPV4 = '192.0.2.1';
const IPV6 = '[2001:db8::1]';
const ADD_IPV4 = 'ip address add 192.0.2.1/32 dev lo';
const ADD_IPV6 = 'ip address add 2001:db8::1/128 dev lo nodad';
const DUAL_STACK = `${ADD_IPV4} && ${ADD_IPV6}`;
const WITHOUT_IPV6 = 'echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6';

const directory = temporaryDirectory();
const certificates = createCertificates({ names: ['sessionstore.example.org'] });

// Downloads Helm and Envoy the first time.
beforeAll(() => Promise.all([fetchHelm(), EnvoyProcess.fetch()]), 300_000);

/** Returns a command that runs its arguments in a network of their own, after a script that sets it up. */
function inNewNetwork(script: string): string[] {
  return ['unshare', '--net', '--mount', 'sh', '-c', `ip link set lo up && ${script} && exec "$@"`, 'sh'];
}

const inNetworkOf = ({ pid }: KaskProcess): string[] => ['nsenter', '--net', '--target', String(pid)];

/** Returns the status of a request from the network of the service, or 0 without a response. */
function statusOf(kask: KaskProcess, url: string): number {
  const curl = [
    'curl',
    '--insecure',
    '--noproxy',
    '*',
    '--output',
    '/dev/null',
    '--write-out',
    '%{http_code}',
  ];
  const [program, ...args] = [...inNetworkOf(kask), ...curl, url];
  return Number(spawnSync(program, args, { encoding: 'utf8' }).stdout);
}

describe.each([
  { families: 'IPv4', script: `${ADD_IPV4} && ${WITHOUT_IPV6}`, hosts: [IPV4] },
  { families: 'IPv6', script: ADD_IPV6, hosts: [IPV6] },
  { families: 'IPv4 and IPv6', script: DUAL_STACK, hosts: [IPV4, IPV6] },
])('a pod with $families', ({ script, hosts }) => {
  it('answers on every port of the service and the sidecar', async () => {
    const pem = (file: string) => readFileSync(file, 'utf8');
    const certs = { cert: pem(certificates.serverCertificate), key: pem(certificates.serverKey) };
    const release = new ChartRelease({
      main_app: { listen_address: '0.0.0.0' },
      config: { shutdown_delay_ms: 0 },
      management: { enabled: true },
      mesh: { enabled: true, certs },
    });
    const files = temporaryDirectory();
    const { config, env } = release.mount(files);
    release.mount(files, {}, release.sidecar);
    const program = () => [MAIN, '--config', config];
    const kask = await KaskProcess.start({}, { program, env, under: inNewNetwork(script) });
    const envoy = await EnvoyProcess.start(path.join(files, 'etc/envoy/envoy.yaml'), inNetworkOf(kask));
    const urls = [...release.container.ports, ...release.sidecar.ports].flatMap(({ name, containerPort }) =>
      hosts.map((host) => `${name === 'https' ? 'https' : 'http'}://${host}:${containerPort}/healthz`),
    );
    const unanswered = urls.filter((url) => statusOf(kask, url) !== 200);
    await Promise.all([kask.stop(), envoy.stop()]);
    expect(urls).toHaveLength(4 * hosts.length);
    expect(unanswered).toEqual([]);
  });
});

it('the sidecar has no IPv6 address with mesh.ipv6: false', () => {
  const { manifests } = new ChartRelease({ mesh: { enabled: true, ipv6: false } });
  expect(JSON.stringify(manifests)).not.toContain("'::'");
});

it.each([
  ['', [IPV4, IPV6]],
  ['::', [IPV4, IPV6]],
  ['2001:db8::1', [IPV6]],
  ['both.example', [IPV4]],
  ['ipv6.example', [IPV6]],
])('as the Go service does, Kask with listen_address %j answers at %j', async (listen_address, expected) => {
  const names = path.join(directory, 'hosts');
  writeFileSync(names, '2001:db8::1 both.example ipv6.example\n192.0.2.1 both.example\n');
  const under = inNewNetwork(`${DUAL_STACK} && mount --bind ${names} /etc/hosts`);
  const kask = await KaskProcess.start({ storage: 'embedded', listen_address }, { under });
  const { port } = new URL(kask.origin);
  const answering = [IPV4, IPV6].filter((host) => statusOf(kask, `http://${host}:${port}/healthz`) === 200);
  await kask.stop();
  expect(answering).toEqual(expected);
});
