import { appendFileSync } from 'node:fs';
import path from 'node:path';
import { Application } from '../../harness/service/application.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { readiness } from '../../harness/service/readiness.js';
import { KeyFileWriter } from '../../harness/storage/key-file-writer.js';
import { freePort } from '../../harness/system/free-ports.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

const MARK = 'MARKEDSESSIONKEY';
const writer = new KeyFileWriter();
let directory: string;
let port: number;

beforeEach(async () => ([directory, port] = [temporaryDirectory(), await freePort()]));

/** The settings for one embedded store, with lines such as `value a, row a`, or with `none`. */
function settingsWith(lines: string): Record<string, unknown> {
  const key_file = path.join(directory, 'keys');
  writer.write(key_file, lines.split(', '));
  const encryption = lines === 'none' ? undefined : { key_file };
  return {
    management: { listen_address: '127.0.0.1', listen_port: port },
    storage: 'embedded',
    embedded: { path: path.join(directory, 'data') },
    encryption,
  };
}

async function storeWith(lines: string): Promise<void> {
  const kask = await Application.start(settingsWith(lines));
  await kask.http.put(kask.path(MARK)).send('Ada').expect(201);
  await kask.stop();
}

async function run(lines: string, ...args: string[]) {
  const command = KaskProcess.spawn(settingsWith(lines), { args });
  return { status: await command.exited, stdout: command.stdout };
}

it.each([
  ['another row secret', 'value a, row a', 'value a, row b', '`row a`'],
  ['a missing value key', 'value a, row a', 'value b, row a', '`value a`'],
  ['no encryption', 'value a, row a', 'none', 'no key file'],
  ['encryption without a move', 'none', 'value a, row a', 'not encrypted'],
])('a restart with %s is not ready, and confirms no request', async (_, right, wrong, cause) => {
  await storeWith(right);
  let kask = await Application.start(settingsWith(wrong));
  expect(await readiness(kask)).toEqual({ status: 503, reason: expect.stringContaining(cause) as string });
  await kask.http.get(kask.path(MARK)).expect(503);
  await kask.http.put(kask.path('new')).send('Bob').expect(503);
  await kask.http.patch(kask.path(MARK)).expect(503);
  const { text } = await kask.http.delete(kask.path('other')).set('Kask-Final', 'true').expect(503);
  expect(text).not.toContain(cause);
  expect(kask.logs()).toContainEqual(
    expect.objectContaining({ level: 'ERROR', reason: expect.stringContaining(cause) as string }),
  );
  expect(kask.stdout).not.toContain(MARK);

  kask = await Application.start(settingsWith(right));
  await kask.http.get(kask.path(MARK)).expect(200);
});

it('doctor fails for wrong keys, until `namespace empty` has removed their sessions', async () => {
  await storeWith('value a, row a');
  expect(await run('value b, row b', 'doctor')).toEqual({
    status: 1,
    stdout: expect.stringMatching(/^fail +encryption keys: .*`row a`.* -> .*`lost: \w{16}`/m) as string,
  });
  expect(await run('value b, row b', 'namespace', 'empty', 'other', '--yes')).toMatchObject({
    status: 0,
    stdout: expect.stringContaining(': 1 sessions in') as string,
  });
  const kask = await Application.start(settingsWith('value b, row b'));
  await kask.http.put(kask.path(MARK)).send('Ada').expect(201);
  expect((await run('value b, row b', 'doctor')).stdout).toMatch(/^ok +encryption keys/m);
});

it('doctor gets the wrong keys from a running service', async () => {
  await storeWith('value a, row a');
  await Application.start(settingsWith('value a, row b'));
  expect((await run('value a, row b', 'doctor')).stdout).toMatch(/^fail +encryption keys: .*`row a`/m);
});

it('doctor prints the ids with which keys can be declared lost', async () => {
  await storeWith('value a, row a');
  const { stdout } = await run('value a, row a', 'doctor');
  const ids = /^ok .*keys: value a has the id (\w+), row a has the id (\w+)$/m.exec(stdout)!.slice(1);
  for (const id of ids) {
    const settings = settingsWith('value b, row b');
    appendFileSync(path.join(directory, 'keys'), `lost: ${id}\n`);
    const kask = await Application.start(settings);
    await kask.http.get(kask.path(MARK)).expect(404);
    await kask.stop();
  }
});
