import { setTimeout as sleep } from 'node:timers/promises';
import request from 'supertest';
import { freePort } from '../../harness/system/free-ports.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

describe('a service that cannot write its log', () => {
  let directory: string;
  beforeEach(() => (directory = temporaryDirectory()));

  it.each([
    ['the disk is full', 'exec "$@" > /dev/full'],
    ['the reader is gone', 'mkfifo log; head -n 1 < log > /dev/null & exec "$@" > log'],
    // The pipe is full from the start.
    ['the reader does not read', 'mkfifo log; exec 3<> log; head -c 65536 /dev/zero >&3; exec "$@" > log'],
  ])('serves and exits with 0 when %s', async (_, command) => {
    const port = await freePort();
    const kask = KaskProcess.spawn(
      { storage: 'embedded', embedded: { path: directory }, listen_port: port },
      { under: ['sh', '-c', command, 'sh'] },
    );
    kask.origin = `http://127.0.0.1:${port}`;
    await listens(kask);
    await request(kask.origin).get('/sessions/v1/%').expect(400); // logs a line
    await request(kask.origin).get('/sessions/v1/%').expect(400);
    await request(kask.origin).put(kask.path('key')).send('value').expect(201);
    kask.signal('SIGTERM');
    expect(await Promise.race([kask.exited, sleep(10_000, 'still running', { ref: false })])).toBe(0);
    expect(kask.stderr).toBe('');
  });
});

async function listens(kask: KaskProcess): Promise<void> {
  const gone = kask.exited.then((code) => {
    throw new Error(`ended with ${code}: ${kask.stderr}`);
  });
  const answers = async (): Promise<void> => {
    while (!(await fetch(`${kask.origin}/healthz`).catch(() => undefined))) await sleep(50);
  };
  await Promise.race([answers(), gone]);
  gone.catch(() => undefined);
}
