import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';
import request from 'supertest';
import { eventually } from '../../harness/poll.js';
import { EmbeddedStore, get, put } from '../../harness/storage/embedded-store.js';
import { freePort } from '../../harness/system/free-ports.js';
import { REPOSITORY } from '../../harness/repository.js';

// Node.js cannot open a pseudo-terminal, so these tests need `script` from util-linux.
const store = EmbeddedStore.forEachTest();

it('the service serves, and exits with 0, when its terminal is not read', async () => {
  const terminal = spawn('script', ['--quiet', '--command', 'tty; cat', '/dev/null']);
  try {
    const [device] = (await once(createInterface(terminal.stdout), 'line')) as [string];
    terminal.kill('SIGSTOP');
    const port = await freePort();
    const under = ['sh', '-c', 'exec "$@" > "$0"', device];
    const kask = store.spawn({ listen_port: port, log_level: 'debug' }, { under });
    const http = request(`http://127.0.0.1:${port}`);
    await eventually(() => http.get('/healthz'), 50_000);
    // More lines than a terminal holds.
    for (let i = 0; i < 200; i++)
      await http.get(kask.path('key')).set('X-Request-ID', 'x'.repeat(256)).expect(404);
    expect(await kask.stop()).toBe(0);
  } finally {
    terminal.kill('SIGKILL');
  }
});

it('kask namespace empty asks on a terminal, and empties only after a yes', async () => {
  const settings = { ...store.settings, namespaces: { echo: { keys: ['echo*'], table: 'echo' } } };
  const keys = ['echo1', 'echo2', 'other'];
  const before = await store.start(settings);
  for (const key of keys) await put(before, key, key);
  await before.stop();
  const file = path.join(store.directory, 'config.yaml');
  writeFileSync(file, JSON.stringify(settings));
  const command = `${REPOSITORY}/dist/main.js namespace empty echo --config ${file}`;
  for (const [answer, status] of Object.entries({ n: 1, y: 0 })) {
    const options = { input: `${answer}\n`, encoding: 'utf8' } as const;
    const shown = spawnSync('script', ['--quiet', '--return', '--command', command, '/dev/null'], options);
    expect(shown.stdout).toContain('2 sessions');
    expect(shown.status).toBe(status);
  }
  const after = await store.start(settings);
  const values = await Promise.all(keys.map((key) => get(after, key)));
  expect(values.filter(Boolean).map(String)).toEqual(['other']);
});
