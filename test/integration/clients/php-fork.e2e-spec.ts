import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http, { type RequestListener, type ServerResponse } from 'node:http';
import https from 'node:https';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { runPhp } from '../../harness/clients/php.js';
import { CertificateAuthority } from '../../harness/http/certificates.js';
import { originOf } from '../../harness/mediawiki/mediawiki.js';
import { mediaWikiRelease } from '../../harness/mediawiki/release.js';
import { eventually } from '../../harness/poll.js';
import { REPOSITORY } from '../../harness/repository.js';
import { ProcessReaper } from '../../harness/system/process-reaper.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

const PAGE = path.join(REPOSITORY, 'test/harness/clients/php-connection-page.php');
const HEADERS = { 'Content-Type': 'application/octet-stream', 'Kask-TTL': '60' };

type Step = 'read' | 'write' | 'start-child' | 'end-child' | { fork: Step[] };

/** Four processes read once each: a parent, a child, its child, and the child of a child without requests. */
const FAMILY: Step[] = ['read', { fork: ['read', { fork: ['read'] }] }, { fork: [{ fork: ['read'] }] }];

const authority = CertificateAuthority.create(temporaryDirectory(), 'Kask CA');
const identity = authority.issueServer('server', { addresses: ['127.0.0.1'] });
let php: string;
let env: Record<string, string>;

/** Returns Linux's letter for the state of a process: T if it is stopped, Z if it has ended. */
const stateOf = (pid: number) => /\) (\w) /.exec(readFileSync(`/proc/${pid}/stat`, 'utf8'))?.[1];

beforeAll(async () => {
  const release = await mediaWikiRelease();
  [php, env] = [release.php, { MW_INSTALL_PATH: release.directory }];
}, 300_000);

describe.each([
  ['PHP client', 'http'],
  ['PHP client', 'https'],
  ['MediaWiki extension', 'http'],
  ['MediaWiki extension', 'https'],
])('the %s over %s', (client, scheme) => {
  let server: http.Server | https.Server;
  let reaper: ProcessReaper;
  /** The number of requests on each connection. */
  let requests: Map<unknown, number>;

  beforeEach(async () => {
    reaper = new ProcessReaper(temporaryDirectory());
    requests = new Map();
    const listener: RequestListener = (request, response) => {
      requests.set(request.socket, (requests.get(request.socket) ?? 0) + 1);
      request.resume().once('end', () => {
        if (request.method === 'GET') response.writeHead(200, HEADERS).end();
        else server.emit('write', response);
      });
    };
    const tls = { cert: readFileSync(identity.certificate), key: readFileSync(identity.key) };
    server = scheme === 'https' ? https.createServer(tls, listener) : http.createServer(listener);
    await once(server.listen(0, '127.0.0.1'), 'listening');
  });
  afterEach(async () => {
    server.close().closeAllConnections();
    await reaper.finish();
  });

  function inputOf(steps: Step[]): string {
    const url = `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    const ca = scheme === 'https' ? authority.certificate : null;
    return JSON.stringify({ client, options: { url, ca, timeoutMs: 20_000 }, steps });
  }

  function start(...args: string[]) {
    const started = spawn(php, args, { env: { ...process.env, ...env } });
    reaper.watch([started.pid as number]);
    return started;
  }

  it('shares no connection between the processes of a script', async () => {
    expect(await runPhp([PAGE, inputOf(FAMILY)], { program: php, env })).toBe('ok');
    expect([...requests.values()]).toEqual([1, 1, 1, 1]);
  });

  it('shares the connection of a page between its requests, but not with its children', async () => {
    const origin = await originOf(start('-S', '127.0.0.1:0', PAGE));
    const page = await fetch(origin, { method: 'POST', body: inputOf(['read', ...FAMILY]) });
    expect(await page.text()).toBe('ok');
    expect([...requests.values()]).toEqual([2, 1, 1, 1]);
  });

  it('completes a write of a script whose child ends before the response is read', async () => {
    const script = start(PAGE, inputOf(['read', 'start-child', 'write']));
    const [[response], [childPid]] = (await Promise.all([
      once(server, 'write'),
      once(script.stderr, 'data'),
    ])) as [[ServerResponse], [Buffer]];
    script.kill('SIGSTOP');
    await eventually(() => expect(stateOf(script.pid as number)).toBe('T'));
    await once(response.writeHead(201).end(), 'finish');
    script.stdin.end();
    await eventually(() => expect(stateOf(Number(childPid))).toBe('Z'));
    script.kill('SIGCONT');
    expect(await text(script.stdout)).toBe('ok');
  });

  it('replaces the connection once after a child has ended', async () => {
    const steps: Step[] = ['read', 'end-child', 'read', 'read'];
    expect(await runPhp([PAGE, inputOf(steps)], { program: php, env })).toBe('ok');
    expect([...requests.values()]).toEqual([1, 2]);
  });

  it('replaces the connection after more children have ended than a socket can record', async () => {
    // With Linux's defaults, the socket of ForkDetector is full after 278 children. This setting makes a
    // blocked write wait for ever.
    const settings = ['-d', 'default_socket_timeout=-1'];
    const steps: Step[] = ['read', ...Array<Step>(300).fill('end-child'), 'read'];
    expect(await text(start(...settings, PAGE, inputOf(steps)).stdout)).toBe('ok');
    expect([...requests.values()]).toEqual([1, 1]);
  });

  it('shares no connection with a child if stream_socket_pair is disabled', async () => {
    const args = ['-d', 'disable_functions=stream_socket_pair', PAGE, inputOf(['read', ...FAMILY])];
    expect(await runPhp(args, { program: php, env })).toBe('ok');
    expect([...requests.values()]).toEqual([2, 1, 1, 1]);
  });

  it.each(['', 'pcntl_fork', 'pcntl_fork,getmypid'])(
    'keeps the connection of a script that does not fork, with disable_functions=%s',
    async (names) => {
      const args = ['-d', `disable_functions=${names}`, PAGE, inputOf(['read', 'read', 'read'])];
      expect(await runPhp(args, { program: php, env })).toBe('ok');
      expect([...requests.values()]).toEqual([3]);
    },
  );
});
