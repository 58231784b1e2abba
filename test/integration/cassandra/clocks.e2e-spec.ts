import { writeFileSync } from 'node:fs';
import path from 'node:path';
import request from 'supertest';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { metric } from '../../harness/monitoring/metrics.js';
import { readiness, untilReady } from '../../harness/service/readiness.js';
import { REPOSITORY } from '../../harness/repository.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(120_000);

const SHIFTED_CLOCK = path.join(REPOSITORY, 'test/harness/service/shifted-clock.cjs');
const PATIENCE_MS = 30_000;

describe('a service with a wrong clock', () => {
  const directory = temporaryDirectory();
  let file: string;
  let keyspace: TestKeyspace;
  let kask: KaskProcess;
  /** Another process, with the correct time. */
  let other: KaskProcess;

  const offset = (): Promise<number> => metric(kask, 'kask_clock_offset_seconds');
  const shift = (ms: number): void => writeFileSync(file, String(ms));
  const status = async (
    service: KaskProcess,
    method: 'get' | 'put' | 'delete',
    key: string,
  ): Promise<number> =>
    (
      await request(service.url(key))
        [method]('')
        .send(method === 'put' ? 'Ada' : undefined)
    ).status;

  beforeAll(async () => {
    file = path.join(directory, 'shift-ms');
    shift(0);
    keyspace = await uniqueKeyspace();
    const { hosts, port, datacenter } = sharedCassandra();
    const settings = { cassandra: { hosts, port, local_dc: datacenter, keyspace: keyspace.name } };
    const env = { NODE_OPTIONS: `--require=${SHIFTED_CLOCK}`, KASK_TEST_CLOCK_SHIFT_FILE: file };
    [kask, other] = await Promise.all([KaskProcess.start(settings, { env }), KaskProcess.start(settings)]);
    await Promise.all([untilReady(kask), untilReady(other)]);
  });
  afterAll(async () => {
    await Promise.all([kask?.stop(), other?.stop()]);
    await keyspace?.drop();
  });

  it('measures the offset of a correct clock', async () => {
    await eventually(async () => expect(Math.abs(await offset())).toBeLessThan(0.09), PATIENCE_MS);
  });

  it('logs an error for a large offset and stays ready, because the clocks of the nodes may be wrong', async () => {
    shift(-3_000);
    await kask.waitForLog(({ msg, level }) => level === 'ERROR' && / behind /.test(msg), PATIENCE_MS);
    expect(await offset()).toBeLessThan(-2);
    expect((await readiness(kask)).status).toBe(200);
  });

  it('writes sessions that another process can delete and write again at once', async () => {
    shift(900);
    expect(await status(kask, 'put', 'lock')).toBe(201);
    expect(await status(other, 'delete', 'lock')).toBe(204);
    for (const service of [kask, other]) expect(await status(service, 'get', 'lock')).toBe(404);
    expect(await status(other, 'put', 'lock')).toBe(201);
    for (const service of [kask, other]) expect(await status(service, 'get', 'lock')).toBe(200);
  });

  it('loses no write after its clock has jumped to the right time, as when a paused machine resumes', async () => {
    shift(-3_600_000);
    expect(await status(kask, 'put', 'before the pause')).toBe(201);
    await eventually(async () => expect(await offset()).toBeLessThan(-3_000), PATIENCE_MS);
    await request(other.url('resumed')).put('').send('Bob').expect(201);
    shift(0);
    await request(kask.url('resumed')).put('').send('Ada').expect(201);
    await request(other.url('resumed')).get('').expect(200, Buffer.from('Ada'));
  });

  it('reads and deletes its own writes after every change of the clock', async () => {
    for (const ms of [5_000, -5_000, 0, 60_000, -60_000]) {
      shift(ms);
      expect(await status(kask, 'put', `key${ms}`)).toBe(201);
      expect(await status(kask, 'get', `key${ms}`)).toBe(200);
      expect(await status(kask, 'delete', `key${ms}`)).toBe(204);
      expect(await status(kask, 'get', `key${ms}`)).toBe(404);
    }
  });
});
