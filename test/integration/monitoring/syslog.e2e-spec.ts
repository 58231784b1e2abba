import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import request from 'supertest';
import { eventually } from '../../harness/poll.js';
import { CertificateAuthority } from '../../harness/http/certificates.js';
import { freePorts } from '../../harness/system/free-ports.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { Rsyslog } from '../../harness/monitoring/rsyslog.js';

jest.setTimeout(120_000);

/** Part of every session key that these tests send. */
const MARK = 'MARKEDSESSIONKEY';
const DEADLINE_MS = 30_000;

/** PRI, version, TIMESTAMP, HOSTNAME, APP-NAME, PROCID, no MSGID, no STRUCTURED-DATA, MSG (RFC 5424 section 6). */
const MESSAGE = /^<(\d+)>1 (\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z) (\S+) (\S+) (\d+) - - (\{.*\})$/;

interface Message {
  facility: number;
  severity: number;
  appName: string;
  processId: number;
  line: string;
}

describe('syslog', () => {
  let directory: string;
  let authority: CertificateAuthority;
  let rsyslog: Rsyslog;
  let port: number;
  let tlsPort: number;
  beforeAll(async () => {
    directory = mkdtempSync(path.join(tmpdir(), 'kask-syslog-'));
    authority = CertificateAuthority.create(path.join(directory, 'ca'), 'Kask test CA');
    [port, tlsPort] = (await freePorts(2)) as [number, number];
    const identity = authority.issueServer('rsyslog', { names: ['localhost'] });
    rsyslog = new Rsyslog({ port, tlsPort, ca: authority.certificate, identity });
    await rsyslog.start();
  });
  afterAll(async () => {
    await rsyslog.stop();
    await rsyslog.remove();
    rmSync(directory, { recursive: true });
  });

  const start = (syslog: object, more: object = {}): Promise<KaskProcess> =>
    KaskProcess.start({
      storage: 'embedded',
      embedded: { path: path.join(directory, 'data') },
      log: { syslog },
      ...more,
    });

  /** Resolves with the messages of a process once there are at least `count`. */
  const received = (kask: KaskProcess, count: number): Promise<Message[]> =>
    eventually(() => {
      const messages = rsyslog.messages().map(parse);
      const own = messages.filter(({ processId }) => processId === kask.pid);
      if (own.length >= count) return Promise.resolve(own);
      return Promise.reject(new Error(`only ${own.length} of ${count} messages came`));
    }, DEADLINE_MS);

  const linesOf = (kask: KaskProcess): string[] => kask.stdout.split('\n').slice(0, -1);

  describe.each([
    ['a Unix socket', () => ({ address: `unix:${rsyslog.socket}` })],
    ['UDP', () => ({ address: `udp://localhost:${port}` })],
    ['TCP', () => ({ address: `tcp://127.0.0.1:${port}` })],
    ['TLS', () => ({ address: `tls://localhost:${tlsPort}`, ca: authority.certificate })],
  ])('over %s', (_, receiver) => {
    it('receives every line of standard output, and no session key', async () => {
      const kask = await start(
        { ...receiver(), facility: 'local3' },
        { log_level: 'debug', service_name: 'sessions in ä' },
      );
      await request(kask.origin).put(kask.path(MARK)).send(MARK).expect(201);
      await request(kask.origin).get(kask.path(MARK)).set('X-Request-ID', 'the-request').expect(200);
      await request(kask.origin).get('/sessions/v1/%').expect(400);
      expect(await kask.stop()).toBe(0);
      const messages = await received(kask, linesOf(kask).length);
      expect(messages.map(({ line }) => line)).toEqual(linesOf(kask));
      for (const { facility, appName } of messages) {
        expect(facility).toBe(19);
        expect(appName).toBe('sessions_in__');
      }
      const severities = messages.map(({ line, severity }) => [
        (JSON.parse(line) as { level: string }).level,
        severity,
      ]);
      expect(new Set(severities.map(String))).toEqual(new Set(['DEBUG,7', 'INFO,6', 'WARNING,4']));
      expect(messages.some(({ line }) => line.includes('"request_id":"the-request"'))).toBe(true);
      expect(rsyslog.messages().join('')).not.toContain(MARK);
    });
  });

  it('receives nothing if its certificate has another name, which is logged once', async () => {
    const kask = await start({ address: `tls://127.0.0.1:${tlsPort}`, ca: authority.certificate });
    const { reason } = await kask.waitForLog(({ msg }) => msg === 'syslog unavailable');
    expect(reason).toBe('ERR_TLS_CERT_ALTNAME_INVALID');
    for (let i = 0; i < 5; i++) await request(kask.origin).get('/sessions/v1/%').expect(400);
    await new Promise((resolve) => setTimeout(resolve, 1_000)); // further attempts fail
    expect(kask.logs().filter(({ msg }) => msg.startsWith('syslog'))).toHaveLength(1);
    expect(await kask.stop()).toBe(0);
    expect(
      rsyslog
        .messages()
        .map(parse)
        .some(({ processId }) => processId === kask.pid),
    ).toBe(false);
  });

  it('receives the lines that were logged while it was away', async () => {
    await rsyslog.stop();
    const kask = await start({ address: `tcp://127.0.0.1:${port}` });
    await kask.waitForLog(({ msg }) => msg === 'syslog unavailable');
    await request(kask.origin).get('/sessions/v1/%').set('X-Request-ID', 'while-away').expect(400);
    await rsyslog.start();
    const messages = await received(kask, 4);
    const whileAway = linesOf(kask).slice(0, 4);
    expect(whileAway.at(-1)).toContain('while-away');
    expect(messages.map(({ line }) => line)).toEqual(whileAway);
    await kask.waitForLog(({ msg }) => msg === 'syslog available again', DEADLINE_MS);
    expect(await dropped(kask)).toBe(0);
    await kask.stop();
  });

  it('that stops reading delays neither requests nor the shutdown, and lost lines are counted', async () => {
    const kask = await start({ address: `unix:${rsyslog.socket}` }, { log_level: 'debug' });
    await request(kask.origin).put(kask.path(MARK)).send(MARK).expect(201);
    const id = 'x'.repeat(256);
    const read = () =>
      fetch(kask.url(MARK), { headers: { 'x-request-id': id } }).then((answer) => answer.status);
    rsyslog.freeze();
    try {
      let requests = 0;
      for (; (await dropped(kask)) === 0 && requests < 40_000; requests += 500)
        for (let i = 0; i < 10; i++)
          expect(new Set(await Promise.all(Array.from({ length: 50 }, read)))).toEqual(new Set([200]));
      expect(await dropped(kask)).toBeGreaterThan(0);
      const lost = await dropped(kask);
      rsyslog.thaw();
      await eventually(async () => {
        await read();
        const before = await dropped(kask);
        await read();
        if ((await dropped(kask)) > before) throw new Error('lines are still dropped');
      }, DEADLINE_MS);
      const messages = await received(kask, requests - lost);
      expect(linesOf(kask)).toEqual(expect.arrayContaining(messages.map(({ line }) => line)));
      rsyslog.freeze();
      for (let i = 0; i < 20; i++) await Promise.all(Array.from({ length: 50 }, read));
      expect(await kask.stop()).toBe(0);
    } finally {
      rsyslog.thaw();
    }
  });
});

function parse(message: string): Message {
  const [, priority, , , appName = '', processId, line = ''] = MESSAGE.exec(message) ?? [];
  if (!priority) throw new Error(`not a message as RFC 5424 has it: ${message}`);
  return {
    facility: Math.floor(Number(priority) / 8),
    severity: Number(priority) % 8,
    appName,
    processId: Number(processId),
    line,
  };
}

async function dropped(kask: KaskProcess): Promise<number> {
  const text = await (await fetch(`${kask.origin}/metrics`)).text();
  return Number(/^kask_log_lines_dropped_total\{output="syslog"\} (\d+)$/m.exec(text)?.[1]);
}
