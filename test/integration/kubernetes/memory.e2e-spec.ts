import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { imageRuntime } from '../../../bench/peers.js';
import { createCertificates } from '../../harness/http/certificates.js';
import { ChartRelease } from '../../harness/kubernetes/chart-release.js';
import { fetchHelm } from '../../harness/kubernetes/helm.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { mappedFilesMib, peakMib } from '../../harness/system/process-memory.js';
import { chunk, exchange, type RawRequest, requestBytes } from '../../harness/http/raw-http.js';

jest.setTimeout(300_000);

const KEY = '/sessions/v1/key';
const LARGE_KEY = '/sessions/v1/large';
const CHUNKED = { 'Transfer-Encoding': 'chunked' };
const SINGLE_BYTES = '1\r\nx\r\n'.repeat(999);

const fields = (count: number, bytes = 0): Record<string, string> =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`X-${i}-`.padEnd(bytes, 'N'), 'value']));
const text = (request: RawRequest): string => String(requestBytes(request));
const chunked = (headers = {}) => text({ method: 'PUT', target: KEY, headers: { ...headers, ...CHUNKED } });
const upload = (bytes: number) => text({ method: 'PUT', target: LARGE_KEY, body: 'x'.repeat(bytes) });

/** Returns what a connection sends. It never reads. */
type Attack = (maxValueBytes: number) => string;

const ATTACKS: Record<string, Attack> = {
  'pipelined requests with many fields': () => text({ target: '/openapi', headers: fields(98) }).repeat(99),
  'thousands of pipelined requests': () => 'GET / HTTP/1.1\r\n\r\n'.repeat(3_500),
  'a few pipelined requests': () => text({ target: KEY, headers: fields(5) }).repeat(8),
  'pipelined bodies of single bytes': () => text({ target: KEY }) + chunked() + SINGLE_BYTES,
  'unfinished bodies of single bytes': () => chunked() + SINGLE_BYTES,
  'bodies of single bytes that no route needs': () =>
    text({ method: 'POST', target: '/healthz', headers: CHUNKED }) + SINGLE_BYTES.repeat(10),
  'large heads': () => chunked(fields(97, 150)),
  'large heads that are refused before their bodies arrive': () =>
    text({ method: 'PUT', target: '/nothing', headers: { ...fields(97, 150), ...CHUNKED } }),
  'requests just below every budget, with unfinished trailers': () =>
    `${chunked(fields(14, 150))}${String(chunk('x'.repeat(8_192)))}0\r\n${`X: ${'x'.repeat(160)}\r\n`.repeat(98)}`,
  'unfinished values of 64 KiB': () => upload(65_536).slice(0, -1),
  'writes of the largest value': upload,
};
/**
 * Unread responses come only from a part of the connections: from all, they would fill the TCP buffers of the
 * machine.
 */
const ALL: Attack[] = [...Object.values(ATTACKS), () => text({ target: LARGE_KEY }).repeat(8)];

const certificates = createCertificates({ addresses: ['127.0.0.1'] });
const ca = readFileSync(certificates.ca);
const sockets: Socket[] = [];
/** The binary of Node.js, and its options. */
let command: string[];
let kask: KaskProcess;

beforeAll(async () => {
  await fetchHelm();
  const { node, flags } = await imageRuntime();
  command = [node, ...flags];
});
afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  await kask.kill();
});

/** Starts the service with the Node.js of the image, and with the limits and the heap size of the chart. */
async function start(hasTls: boolean) {
  const tls = hasTls ? { cert: certificates.serverCertificate, key: certificates.serverKey } : undefined;
  const { config, container } = new ChartRelease({ config: { tls } });
  const { limits, max_value_bytes = 8_388_608 } = config as {
    limits: { connections: number };
    max_value_bytes?: number;
  };
  const { value = '' } = container.env.find(({ name }) => name === 'NODE_OPTIONS') ?? {};
  kask = await KaskProcess.start(
    {
      storage: 'embedded',
      authentication: 'none',
      limits,
      max_value_bytes,
      tls,
    },
    { under: command, env: { NODE_OPTIONS: value } },
  );
  const { memory } = (container.resources as { limits: { memory: string } }).limits;
  return { connections: limits.connections, maxValueBytes: max_value_bytes, memoryMib: parseInt(memory) };
}

/** Sends while the service is stopped, so that it reads all connections in one turn of its event loop. */
async function attack(connections: number, payloads: Buffer[]): Promise<void> {
  const { hostname: host, port, protocol } = new URL(kask.origin);
  const options = { host, port: Number(port), ca };
  while (sockets.length < connections) {
    const socket = protocol === 'https:' ? connectTls(options) : connect(options);
    sockets.push(socket.on('error', () => undefined));
    await once(socket, protocol === 'https:' ? 'secureConnect' : 'connect');
    // Without a request, the service would close the connection after 10 s.
    socket.write(text({ target: '/healthz' }));
  }
  // The service accepts connections in order.
  await exchange(kask.origin, { target: '/healthz' }, ca);
  kask.signal('SIGSTOP');
  sockets.forEach((socket, i) => socket.pause().write(payloads[i % payloads.length] as Buffer));
  kask.signal('SIGCONT');
}

function expectPeakBelow(limitMib: number): void {
  // At the limit, the kernel drops the pages of files before it ends a process.
  const mib = peakMib([kask.pid]) - mappedFilesMib([kask.pid]);
  process.stdout.write(`${Math.round(mib)} MiB: ${expect.getState().currentTestName?.split(': ').at(-1)}\n`);
  expect(mib).toBeLessThan(limitMib);
}

it.each<[title: string, attacks: Attack[], hasTls: boolean]>([
  ...Object.entries(ATTACKS).map(([title, each]): [string, Attack[], boolean] => [title, [each], false]),
  ['all of them at once', ALL, false],
  ['all of them at once, over TLS', ALL, true],
])(
  'at the defaults of the chart, the service stays within its memory and serves other clients: %s',
  async (_, attacks, hasTls) => {
    const { connections, maxValueBytes, memoryMib } = await start(hasTls);
    await exchange(kask.origin, { method: 'PUT', target: LARGE_KEY, body: Buffer.alloc(maxValueBytes) }, ca);
    const payloads = attacks.map((each) => Buffer.from(each(maxValueBytes)));
    await attack(connections - 10, payloads);
    for (let i = 0; i < 50; i++) {
      const session = { target: kask.path(`other${i}`) };
      const stored = await exchange(kask.origin, { ...session, method: 'PUT', body: 'x'.repeat(2_000) }, ca);
      expect([stored.status, (await exchange(kask.origin, session, ca)).status]).toEqual([201, 200]);
    }
    expectPeakBelow(memoryMib);
  },
);
