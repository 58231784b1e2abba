import request from 'supertest';
import { eventually } from '../../harness/poll.js';
import { freePort } from '../../harness/system/free-ports.js';
import { metric } from '../../harness/monitoring/metrics.js';
import { Rsyslog } from '../../harness/monitoring/rsyslog.js';
import { EmbeddedStore } from '../../harness/storage/embedded-store.js';

jest.setTimeout(120_000);

const MARK = 'MARKEDSESSIONKEY';
const DEADLINE_MS = 30_000;

describe('rsyslog', () => {
  const store = EmbeddedStore.forEachTest();
  let rsyslog: Rsyslog;
  let log: object;
  beforeEach(async () => {
    const port = await freePort();
    rsyslog = new Rsyslog(port);
    log = { syslog: { address: `udp://localhost:${port}`, facility: 'local3' } };
  });
  afterEach(() => rsyslog.remove());

  it('receives every line of standard output, and no session key', async () => {
    await rsyslog.start();
    const kask = await store.start({ log, log_level: 'debug', service_name: 'sessions in ä' });
    await request(kask.origin).put(kask.path(MARK)).send(MARK).expect(201);
    await request(kask.origin).get('/sessions/v1/%').expect(400);
    expect(await kask.stop()).toBe(0);
    const lines = kask.stdout.split('\n');
    const expected = kask
      .logs()
      .map(({ level }, i) => `local3.${level.toLowerCase()} sessions_in__ ${kask.pid} ${lines[i]}`);
    await eventually(() => expect(rsyslog.messages()).toEqual(expected), DEADLINE_MS);
    expect(rsyslog.messages().join('')).not.toContain(MARK);
  });

  it('may be down: Kask serves, logs the failure once, counts the lines, and sends again later', async () => {
    const kask = await store.start({ log });
    const causeLine = (id: string) =>
      request(kask.origin).get('/sessions/v1/%').set('X-Request-ID', id).expect(400);
    for (const id of ['first', 'second', 'last']) await causeLine(id);
    await kask.waitForLog(({ request_id }) => request_id === 'last');
    const dropped = () => metric(kask, 'kask_log_lines_dropped_total{output="syslog"}');
    await eventually(async () => expect(await dropped()).toBe(kask.logs().length), DEADLINE_MS);
    expect(kask.logs().filter(({ msg }) => msg === 'syslog unavailable')).toMatchObject([
      { reason: 'ECONNREFUSED' },
    ]);
    await rsyslog.start();
    await causeLine('afterwards');
    await eventually(() => expect(rsyslog.messages().join('')).toContain('afterwards'), DEADLINE_MS);
  });
});
