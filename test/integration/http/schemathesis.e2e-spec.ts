import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { KaskProcess } from '../../harness/service/kask.js';
import { pythonProgram } from '../../harness/system/python-program.js';
import { REPOSITORY } from '../../harness/repository.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

const execute = promisify(execFile);

const INSTALL_MS = 300_000;
jest.setTimeout(INSTALL_MS);

const HOOKS = path.join(REPOSITORY, 'test/harness/http/schemathesis');
const EXAMPLES = 100;

const SETTINGS = {
  storage: 'embedded',
};

let schemathesis: string;
const directory = temporaryDirectory();
beforeAll(async () => {
  schemathesis = await pythonProgram('schemathesis==4.32.5', 'schemathesis');
});

/** Stops at the first failure. Omits the check for 405: health endpoints accept any method. */
async function runSchemathesis(kask: KaskProcess): Promise<{ status: number; summary: string }> {
  const args = ['--config-file', path.join(HOOKS, 'schemathesis.toml'), 'run', `${kask.origin}/openapi`];
  const checks = ['--checks', 'all', '--exclude-checks', 'unsupported_method', '--max-failures', '1'];
  const how = [...checks, '--seed', '1', '--max-examples', String(EXAMPLES)];
  const env = {
    ...process.env,
    PYTHONPATH: HOOKS,
    SCHEMATHESIS_HOOKS: 'hooks',
    PYTHONDONTWRITEBYTECODE: '1',
  };
  try {
    const { stdout } = await execute(schemathesis, [...args, ...how, '--generation-database', 'none'], {
      cwd: directory,
      env,
    });
    return { status: 0, summary: stdout };
  } catch (error) {
    const { code, stdout, stderr } = error as { code: number; stdout: string; stderr: string };
    return { status: code, summary: stdout + stderr };
  }
}

it('openapi/kask.yaml is valid OpenAPI as it is committed', async () => {
  const validator = await pythonProgram('openapi-spec-validator==0.9.0', 'openapi-spec-validator');
  const { stdout } = await execute(validator, ['openapi/kask.yaml'], { cwd: REPOSITORY });
  expect(stdout).toBe('openapi/kask.yaml: OK\n');
});

it('a client generated from openapi/kask.yaml runs every session operation at the base URI of the quick start', async () => {
  const generator = await pythonProgram('openapi-python-client==0.29.1', 'openapi-python-client');
  const options = { cwd: directory, env: { ...process.env, PYTHONPATH: directory } };
  // The default hooks only format the code.
  writeFileSync(path.join(directory, 'generator.yaml'), 'post_hooks: []');
  const document = `--path=${path.join(REPOSITORY, 'openapi/kask.yaml')}`;
  const how = ['--config=generator.yaml', '--meta=none', '--output-path=generated'];
  await execute(generator, ['generate', document, ...how], options);

  const quickStart = readFileSync(path.join(REPOSITORY, 'config/embedded.yaml'), 'utf8');
  const { base_uri } = parse(quickStart) as { base_uri: string };
  const kask = await KaskProcess.start({ ...SETTINGS, base_uri });
  const calls = path.join(REPOSITORY, 'test/harness/clients/generated-client.py');
  const { stdout } = await execute(path.join(generator, '../python'), [calls, kask.origin], options);
  expect(stdout.trim().split('\n')).toEqual([
    '201',
    '00ff',
    '201',
    'c328',
    '200',
    '204',
    '204',
    '404',
    '404',
    '404',
  ]);
  await kask.stop();
});

describe('schemathesis', () => {
  it('finds no difference between the service and its OpenAPI document', async () => {
    const kask = await KaskProcess.start(SETTINGS);
    const { status, summary } = await runSchemathesis(kask);
    console.log(summary);
    expect(summary).toMatch(/(\d+) generated, \1 passed/);
    expect(summary).not.toContain('WARNINGS');
    expect(status).toBe(0);
    await kask.stop();
  });
});
