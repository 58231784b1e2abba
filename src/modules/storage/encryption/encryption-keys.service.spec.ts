import { writeFileSync } from 'node:fs';
import path from 'node:path';
import type { TestingModule } from '@nestjs/testing';
import { register } from 'prom-client';
import { KeyFileWriter } from '../../../../test/harness/storage/key-file-writer.js';
import { storageTestingModule } from '../../../../test/harness/storage/storage-module.js';
import { temporaryDirectory } from '../../../../test/harness/system/temporary-directory.js';
import { storageMetrics } from '../storage.metrics.js';
import { EncryptionKeysService } from './encryption-keys.service.js';
import { KeyCheckService } from './key-check.service.js';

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
  started = await storageTestingModule({
    providers: [
      EncryptionKeysService,
      { provide: KeyCheckService, useValue: { tablesOf: () => [] } },
      ...storageMetrics,
    ],
  }).compile();
  for (const each of files) started.get(EncryptionKeysService).open(each);
}

/** Returns the fingerprints after the next reload, by `KIND NAME`. */
async function fingerprints(): Promise<Record<string, string | undefined>> {
  await jest.advanceTimersByTimeAsync(2_000);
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
    writeFileSync(file, 'value b');
    expect(await fingerprints()).toEqual(before);
  });
});
