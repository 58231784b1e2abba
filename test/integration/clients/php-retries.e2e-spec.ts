import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { ServerOptions } from 'node:https';
import path from 'node:path';
import { type Faults, FaultyServer } from '../../harness/clients/faulty-server.js';
import { fetchLibcurl, fetchPhp85 } from '../../harness/clients/php.js';
import { CertificateAuthority } from '../../harness/http/certificates.js';
import { originOf } from '../../harness/mediawiki/mediawiki.js';
import { mediaWikiRelease } from '../../harness/mediawiki/release.js';
import { REPOSITORY } from '../../harness/repository.js';
import { freePort } from '../../harness/system/free-ports.js';
import { ProcessReaper } from '../../harness/system/process-reaper.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

/** These releases report a request that was not sent in different ways: see `Transport::wasSent()`. */
const CURL_VERSIONS = ['7.88.1', '8.7.1', '8.23.0'];

/** Prints the release of curl, and a line for each try of a client. */
const COUNTING_PAGE = `<?php
${['Kask', 'MediaWiki\\Extension\\Kask\\Generated']
  .map((name) => `namespace ${name}; function curl_exec($curl) { echo "try\\n"; return \\curl_exec($curl); }`)
  .join('\n')}
echo curl_version()['version'], "\\n";
require '${path.join(REPOSITORY, 'test/harness/clients/php-connection-page.php')}';`;

/** Prints an address whose queue of connections is full, so that the kernel ignores a TCP handshake. */
const FULL_LISTENER = `$context = stream_context_create(['socket' => ['backlog' => 0]]);
$server = stream_socket_server('tcp://127.0.0.1:0', context: $context);
$address = stream_socket_get_name($server, false);
$client = stream_socket_client("tcp://$address");
echo $address;
fgets(STDIN);`;

interface Scenario extends Faults {
  /** A read precedes the write, so that the handle of curl has been used. */
  readsFirst?: boolean;
  client?: object;
  server?: ServerOptions;
}

const directory = temporaryDirectory();
const reaper = new ProcessReaper(directory);
const page = path.join(directory, 'index.php');
const authority = CertificateAuthority.create(path.join(directory, 'ca'), 'Kask CA');
const stranger = CertificateAuthority.create(path.join(directory, 'stranger'), 'Unrelated CA');
const identity = authority.issueServer('server', { addresses: ['127.0.0.1'] });
const tls = { cert: readFileSync(identity.certificate), key: readFileSync(identity.key) };
const running = new Set<ChildProcess>();
let php85: string;
let mediaWiki: string;
let fullAddress: string;

function watch<Child extends ChildProcess>(child: Child): Child {
  const update = (): void => reaper.watch([...running].map(({ pid }) => pid as number));
  running.add(child);
  update();
  return child.once('exit', () => {
    running.delete(child);
    update();
  });
}

beforeAll(async () => {
  [php85, { directory: mediaWiki }] = await Promise.all([fetchPhp85(), mediaWikiRelease()]);
  for (const version of CURL_VERSIONS) await fetchLibcurl(version);
  writeFileSync(page, COUNTING_PAGE);
  // Standard input is a socket, so PHP would stop reading it after a minute.
  const listener = watch(spawn(php85, ['-d', 'default_socket_timeout=-1', '-r', FULL_LISTENER]));
  fullAddress = String(await once(listener.stdout, 'data'));
}, 600_000);
afterAll(() => reaper.finish());

describe.each(CURL_VERSIONS)('with libcurl %s', (version) => {
  describe.each([
    { client: 'PHP client', way: 'its own connection' },
    { client: 'PHP client', way: 'a persistent connection', persistent: true },
    { client: 'MediaWiki extension', way: 'its own connection' },
    { client: 'MediaWiki extension', way: 'a persistent connection', persistent: true },
    { client: 'MediaWiki extension', way: 'a proxy', hasProxy: true },
  ])('the $client on $way', ({ client, persistent = false, hasProxy = false }) => {
    /** Returns how often the client has tried a write, how often it has arrived, and "ok" or the error. */
    async function write(scenario: Scenario): Promise<{ tries: number; writes: number; result?: string }> {
      const server = await FaultyServer.start({ ...tls, ...scenario.server }, scenario);
      const env = { ...process.env, ...(await fetchLibcurl(version)), MW_INSTALL_PATH: mediaWiki };
      const args = ['-d', 'disable_functions=pcntl_fork', '-S', '127.0.0.1:0', page];
      const worker = watch(spawn(php85, args, { env, stdio: ['ignore', 'ignore', 'pipe'] }));
      try {
        const options = {
          url: server.url,
          ca: authority.certificate,
          timeoutMs: 30_000,
          persistent,
          ...(hasProxy && { proxy: server.proxyUrl }),
          ...scenario.client,
        };
        const reads = scenario.readsFirst ? ['read'] : [];
        const body = JSON.stringify({ client, options, steps: [...reads, 'write'] });
        const response = await fetch(await originOf(worker), { method: 'POST', body });
        const [usedVersion, ...lines] = (await response.text()).split('\n');
        const result = lines.pop();
        // Any other line is a warning, for example that the option persistent is ignored.
        expect([usedVersion, ...new Set(lines)]).toEqual([version, 'try']);
        return { tries: lines.length - reads.length, writes: server.writes, result };
      } finally {
        worker.kill('SIGKILL');
        server.stop();
      }
    }

    /** The options with which the client connects to this address. */
    const connectingTo = (address: string): object =>
      hasProxy ? { proxy: `http://${address}` } : { url: `https://${address}/` };
    const matching = (pattern: RegExp): unknown => expect.stringMatching(pattern);

    it.concurrent('repeats a write whose connection is refused', async () => {
      const outcome = await write({ client: connectingTo(`127.0.0.1:${await freePort()}`) });
      expect(outcome).toEqual({ tries: 2, writes: 0, result: matching(/connect to server$/) });
    });

    it.concurrent('repeats a write whose TCP handshake times out', async () => {
      const outcome = await write({ client: connectingTo(fullAddress) });
      expect(outcome).toEqual({ tries: 2, writes: 0, result: matching(/Timeout was reached$/) });
    });

    it.concurrent.each<[string, Scenario]>([
      ['as the first request', { hangingHandshake: 1 }],
      ['after a read', { readsFirst: true, closesAfterRead: true, hangingHandshake: 2 }],
    ])('repeats a write whose TLS handshake times out %s', async (_, scenario) => {
      expect(await write(scenario)).toEqual({ tries: 2, writes: 1, result: 'ok' });
    });

    it.concurrent.each<[string, Scenario]>([
      ['the client refuses the certificate', { client: { ca: stranger.certificate } }],
      // With TLS 1.3, the client sends its request before it learns of the refusal.
      ['the server requires a certificate', { server: { requestCert: true, maxVersion: 'TLSv1.2' } }],
    ])('repeats a write if %s', async (_, scenario) => {
      expect(await write(scenario)).toEqual({ tries: 2, writes: 0, result: matching(/certificate/) });
    });

    it.concurrent.each<[string, Scenario]>([
      ['its new connection ends', { afterWrite: 'close' }],
      ['its response times out', { afterWrite: 'silence', client: { timeoutMs: 2_000 } }],
      ['its reused connection ends, and the next is refused', { readsFirst: true, afterWrite: 'stop' }],
      [
        'its reused connection ends, and the next handshake times out',
        { readsFirst: true, afterWrite: 'close', hangingHandshake: 2 },
      ],
    ])('does not repeat a write that has arrived if %s', async (_, scenario) => {
      expect(await write(scenario)).toEqual({ tries: 1, writes: 1, result: matching(/^(?!ok$)/) });
    });

    // The extension leaves this repetition to curl, as MediaWiki's own class does.
    const [verb, writes, result] =
      client === 'PHP client'
        ? ['keeps curl from sending', 1, /^Kask does not/]
        : ['lets curl send', 2, /^ok$/];
    it.concurrent(`${verb} a write again if its reused connection ends`, async () => {
      const outcome = await write({ readsFirst: true, afterWrite: 'close' });
      expect(outcome).toEqual({ tries: 1, writes, result: matching(result) });
    });
  });
});
