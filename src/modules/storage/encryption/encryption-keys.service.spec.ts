import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { TestingModule } from '@nestjs/testing';
import { PinoLogger } from 'nestjs-pino';
import { register } from 'prom-client';
import { KeyFileWriter } from '../../../../test/harness/storage/key-file-writer.js';
import { storageTestingModule } from '../../../../test/harness/storage/storage-module.js';
import { temporaryDirectory } from '../../../../test/harness/system/temporary-directory.js';
import { storageMetrics } from '../storage.metrics.js';
import { EncryptionKeysService } from './encryption-keys.service.js';

const file = path.join(temporaryDirectory(), 'keys');
const writer = new KeyFileWriter();
let started: TestingModule | undefined;

beforeEach(() => jest.useFakeTimers());
afterEach(async () => {
  await started?.close();
  started = undefined;
  jest.useRealTimers();
});

async function start(...files: string[]): Promise<void> {
  await started?.close();
  started = await storageTestingModule({ providers: [EncryptionKeysService, ...storageMetrics] }).compile();
  for (const each of files) started.get(EncryptionKeysService).open(each);
}

/** Returns the fingerprints after the next reload, by `KIND NAME`. */
async function fingerprints(): Promise<Record<string, string | undefined>> {
  jest.advanceTimersByTime(2_000);
  const series = (await register.metrics()).matchAll(
    /^kask_encryption_key_info{file=".+",kind="(\w+)",name="(\w+)",fingerprint="([0-9a-f]{8})"} 1$/gm,
  );
  return Object.fromEntries(
    [...series].map(([, kind, name, fingerprint]) => [`${kind} ${name}`, fingerprint]),
  );
}

describe('kask_encryption_key_info', () => {
  it('has the same fingerprints in two processes only if their secrets are the same', async () => {
    const fingerprintsOf = async (secrets: KeyFileWriter) => {
      secrets.write(file, ['value a', 'row a']);
      await start(file);
      return fingerprints();
    };
    const first = await fingerprintsOf(writer);
    expect(await fingerprintsOf(writer)).toEqual(first);
    const other = await fingerprintsOf(new KeyFileWriter());
    expect(new Set([...Object.values(first), ...Object.values(other)]).size).toBe(4);
  });

  it('follows a reload, and keeps the secrets of other key files', async () => {
    writer.write(file, ['value a', 'row a']);
    writer.write(`${file}2`, ['value z', 'row z']);
    await start(file, `${file}2`);
    writer.write(file, ['value c', 'value b', 'row a', 'lost a']);
    expect(Object.keys(await fingerprints())).toEqual(['row a', 'value c', 'value b', 'row z', 'value z']);
  });

  it('tells two key files apart that use the same names', async () => {
    writer.write(file, ['value a', 'row a']);
    new KeyFileWriter().write(`${file}2`, ['value a', 'row a']);
    await start(file, `${file}2`);
    const files = (await register.metrics()).match(
      /(?<=^kask_encryption_key_info{file=").+(?=",kind="row")/gm,
    );
    expect(files).toEqual([file, `${file}2`]);
  });

  it('keeps the secrets in use after a refused reload', async () => {
    writer.write(file, ['value a', 'row a']);
    await start(file);
    const before = await fingerprints();
    expect(Object.keys(before)).toEqual(['row a', 'value a']);
    new KeyFileWriter().write(file, ['value b', 'row a']);
    expect(await fingerprints()).toEqual(before);
  });
});

describe('a reload', () => {
  const write = (lines: string) => writer.write(file, [...lines.split(', '), 'row a']);

  async function startWith(lines: string): Promise<void> {
    write(lines);
    await start(file);
  }

  /** Returns the names of the value keys after the next reload, and `kask_reload_refused`. */
  async function reloaded(): Promise<[string, number | undefined]> {
    jest.advanceTimersByTime(2_000);
    const { keys } = started!.get(EncryptionKeysService).open(file)!;
    const { values } = await register.getSingleMetric('kask_reload_refused')!.get();
    return [keys.values.map(({ name }) => name).join(), values[0]?.value];
  }

  it.each([
    ['step 1 of a rotation', 'value a', 'value a, value b', 'a,b'],
    ['step 2 of a rotation', 'value a, value b', 'value b, value a', 'b,a'],
    ['step 3 of a rotation', 'value b, value a', 'value b', 'b'],
    ['the rollback of step 3', 'value b', 'value b, value a', 'b,a'],
    ['the rollback of step 2', 'value b, value a', 'value a, value b', 'a,b'],
    ['the rollback of step 1', 'value a, value b', 'value a', 'a'],
    ['a file that declares the encrypting key lost', 'value a', 'value b, lost a', 'b'],
  ])('accepts %s', async (_, before, after, names) => {
    await startWith(before);
    write(after);
    expect(await reloaded()).toEqual([names, 0]);
  });

  it('accepts the encrypting key under another name', async () => {
    await startWith('value a');
    writeFileSync(file, readFileSync(file, 'utf8').replace('value a', 'value renamed'));
    expect(await reloaded()).toEqual(['renamed', 0]);
  });

  it.each([
    ['the file from before a rotation', 'value b, value a', 'value a', 'b,a'],
    ['the file from before a complete rotation', 'value b', 'value a', 'b'],
    ['a file that declares only another key lost', 'value b, value a', 'value c, lost a', 'b,a'],
  ])('refuses %s', async (_, before, after, names) => {
    await startWith(before);
    write(after);
    expect(await reloaded()).toEqual([names, 1]);
  });

  it('refuses another secret under the name of the encrypting key', async () => {
    await startWith('value a');
    write('value b');
    writeFileSync(file, readFileSync(file, 'utf8').replace('value b', 'value a'));
    expect(await reloaded()).toEqual(['a', 1]);
  });

  it.each<[string, (fault: string) => void, string]>([
    ['the missing line', () => write('value b, value a'), 'b,a'],
    ['the `lost` line from the log', (fault) => appendFileSync(file, /lost: \w+/.exec(fault)![0]), 'a'],
  ])('accepts a refused file once it has %s', async (_, correct, names) => {
    await startWith('value b, value a');
    const error = jest.spyOn(await started!.resolve(PinoLogger), 'error');
    write('value a');
    await reloaded();
    const [[{ faults }]] = error.mock.calls as unknown as [[{ faults: string[] }]];
    expect(faults).toEqual([
      expect.stringMatching(/`value b`.* restore that line at the top, or add `lost: /),
    ]);
    correct(faults[0]!);
    expect(await reloaded()).toEqual([names, 0]);
  });
});
