import { spawnSync } from 'node:child_process';
import { appendFileSync, mkdirSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { Application } from '../../harness/service/application.js';
import { metric, untilInFlight } from '../../harness/monitoring/metrics.js';
import { RawConnection, requestBytes } from '../../harness/http/raw-http.js';
import { REPOSITORY } from '../../harness/repository.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

describe('pool and depool', () => {
  let directory: string;
  let kask: Application;
  beforeEach(() => (directory = temporaryDirectory()));
  afterEach(() => kask.stop());

  const start = async (depool_file: string | undefined = path.join(directory, 'depooled')): Promise<void> => {
    kask = await Application.start({ depool_file });
  };
  const run = (command: string) =>
    spawnSync(path.join(REPOSITORY, 'dist/main.js'), [command, '--config', kask.configFile], {
      cwd: directory,
      encoding: 'utf8',
    });
  const depool = async (): Promise<void> => {
    expect(run('depool')).toMatchObject({
      status: 0,
      stdout: expect.stringContaining('created '),
      stderr: '',
    });
    await kask.waitForLog(({ msg }) => msg === 'depooled: not ready, still serving');
  };
  const expectDepooled = async (): Promise<void> => {
    const { body } = await kask.http.get('/healthz/ready').expect(503);
    expect(body.error).toEqual({ service: { status: 'down', reason: 'depooled' } });
    expect(await metric(kask, 'kask_pooled')).toBe(0);
  };

  it('change readiness, while requests are served', async () => {
    await start();
    await kask.http.get('/healthz/ready').expect(200);
    expect(await metric(kask, 'kask_pooled')).toBe(1);

    await depool();
    await expectDepooled();
    await kask.http.get('/healthz/live').expect(200);
    await kask.http.put(kask.path('key')).send('value').expect(201);
    expect(run('depool').status).toBe(0);

    expect(run('pool')).toMatchObject({ status: 0, stdout: expect.stringContaining('removed '), stderr: '' });
    await kask.waitForLog(({ msg }) => msg === 'pooled again');
    await kask.http.get('/healthz/ready').expect(200);
    expect(run('pool')).toMatchObject({ status: 0, stdout: expect.stringContaining('nothing changed') });
    await kask.http.get(kask.path('key')).expect(200);
  });

  it('stay in effect after a restart', async () => {
    await start();
    await depool();
    await start();
    await expectDepooled();
  });

  it('let running requests finish', async () => {
    await start();
    const client = await RawConnection.open(kask.origin);
    const upload = requestBytes({ method: 'PUT', target: kask.path('slow'), body: '0123456789' });
    await client.deliver(upload.subarray(0, -5));
    await untilInFlight(kask, 1);
    await depool();
    client.send(upload.subarray(-5));
    expect((await client.answer()).status).toBe(201);
    client.destroy();
  });

  it('report a missing setting, and a file that cannot be created', async () => {
    await start(path.join(directory, 'nowhere', 'file'));
    expect(run('depool')).toMatchObject({ status: 70, stderr: expect.stringContaining('ENOENT') });
    writeFileSync(kask.configFile, 'storage: embedded\n');
    const stderr = "kask: 'depool' needs the setting depool_file with an absolute path\n";
    expect(run('depool')).toMatchObject({ status: 64, stdout: '', stderr });
  });

  it.each(['pool', 'depool'])('%s refuses a relative path, and changes no file', async (command) => {
    await start();
    writeFileSync(kask.configFile, 'depool_file: depooled\n');
    if (command === 'pool') writeFileSync(path.join(directory, 'depooled'), '');
    const before = readdirSync(directory);
    expect(run(command)).toMatchObject({ status: 64, stderr: expect.stringContaining('absolute path') });
    expect(readdirSync(directory)).toEqual(before);
  });

  it('work while the rest of the configuration is invalid', async () => {
    await start();
    appendFileSync(kask.configFile, 'max_value_bytes: none\ncassandra: {authentication: {username: kask}}\n');
    await depool();
  });

  it('have no effect while the file cannot be checked', async () => {
    const place = path.join(directory, 'place');
    mkdirSync(place);
    await start(path.join(place, 'depooled'));
    await depool();
    renameSync(place, `${place}.away`);
    writeFileSync(place, 'not a directory');
    await kask.waitForLog(
      ({ msg, reason }) => msg === 'depool_file cannot be checked' && reason === 'ENOTDIR',
    );
    expect(await metric(kask, 'kask_pooled')).toBe(0);
    expect(kask.logs().filter(({ level }) => level === 'ERROR')).toHaveLength(1);
  });
});
