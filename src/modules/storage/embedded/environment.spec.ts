import fs, { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { open } from 'lmdb';
import { temporaryDirectory } from '../../../../test/harness/system/temporary-directory.js';
import { openEnvironment } from './environment.js';

let directory: string;
beforeEach(() => (directory = temporaryDirectory()));

function expectRefusal(reason: string): void {
  const line = `^the embedded store in .*${reason}.*\\(embedded\\.path has to name a directory .*\\)$`;
  expect(() => openEnvironment(directory)).toThrow(new RegExp(line));
}

describe('openEnvironment', () => {
  it.each(['data', 'sessions.d'])(
    'creates the directory %s, and files that only their owner can read',
    async (name) => {
      const data = path.join(directory, name);
      await openEnvironment(data).root.close();
      const modes = ['.', ...readdirSync(data)].map((file) => statSync(path.join(data, file)).mode & 0o777);
      expect(modes).toEqual([0o700, 0o600, 0o600]);
    },
  );

  it.each([
    ['text', Buffer.from('not a database')],
    ['zeros', Buffer.alloc(8_192)],
  ])('refuses a data.mdb that consists of %s, and does not change it', (_, content) => {
    const file = path.join(directory, 'data.mdb');
    writeFileSync(file, content);
    expect(() => openEnvironment(directory)).toThrow(
      `${file} is not a file of this store: stop Kask and move`,
    );
    expect(readFileSync(file).equals(content)).toBe(true);
  });

  it('refuses a directory on a network file system', () => {
    const NFS = 0x6969;
    const statfs = jest.spyOn(fs, 'statfsSync').mockReturnValue({ type: NFS } as fs.StatsFs);
    expect(() => openEnvironment(directory)).toThrow('data.mdb is on a network file system');
    statfs.mockRestore();
  });

  it('refuses a lock.mdb that cannot be opened', () => {
    mkdirSync(path.join(directory, 'lock.mdb'));
    expectRefusal('EISDIR');
  });

  it.each(['4', '7'])('refuses a file with the format of another version: %s', async (format) => {
    const other = open<Buffer, Buffer>({
      path: directory,
      noSubdir: false,
      keyEncoding: 'binary',
      encoding: 'binary',
    });
    await other.put(Buffer.from('format'), Buffer.from(format));
    await other.close();
    expectRefusal(`has format ${format}, and this version of the service reads formats 5 and 6`);
  });
});
