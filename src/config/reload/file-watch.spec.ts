import fs from 'node:fs';
import path from 'node:path';
import { SecretVolume } from '../../../test/harness/kubernetes/secret-volume.js';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import { FileWatch } from './file-watch.js';

const directory = temporaryDirectory();
const at = (name: string) => path.join(directory, name);
const pollThrice = (watch: FileWatch) => [watch.poll(), watch.poll(), watch.poll()];
const ONE_CHANGE = ['changing', 'changed', 'unchanged'];

afterEach(() => jest.restoreAllMocks());

describe('FileWatch', () => {
  it('reports files that change one after the other once, when they are stable', () => {
    for (const name of ['cert', 'key']) fs.writeFileSync(at(name), 'first');
    const watch = new FileWatch([at('cert'), at('key')]);
    expect(watch.poll()).toBe('unchanged');
    fs.writeFileSync(at('cert'), 'second');
    expect(watch.poll()).toBe('changing');
    fs.writeFileSync(at('key'), 'second');
    expect(pollThrice(watch)).toEqual(ONE_CHANGE);
  });

  it('reports a change of the mode, which can make a file readable', () => {
    fs.writeFileSync(at('secret'), 'text', { mode: 0o200 });
    const watch = new FileWatch([at('secret')]);
    // The clock of a file system advances in steps of several milliseconds.
    const { ctimeMs } = fs.statSync(at('secret'));
    while (fs.statSync(at('secret')).ctimeMs === ctimeMs) fs.chmodSync(at('secret'), 0o600);
    expect(pollThrice(watch)).toEqual(ONE_CHANGE);
  });

  it('reports the removal of a file, and its return', () => {
    fs.writeFileSync(at('removed'), 'text');
    const watch = new FileWatch([at('removed')]);
    fs.rmSync(at('removed'));
    expect(pollThrice(watch)).toEqual(ONE_CHANGE);
    fs.writeFileSync(at('removed'), 'text');
    expect(pollThrice(watch)).toEqual(ONE_CHANGE);
  });

  it.each<[string, (volume: SecretVolume) => void]>([
    ['another file of the same size', (volume) => volume.update({ key: 'two' })],
    ['another size', (volume) => fs.appendFileSync(volume.at('key'), 'more')],
  ])('reports %s within one step of the clock of the file system', (_, change) => {
    const volume = new SecretVolume();
    volume.update({ key: 'one' });
    const watchWithoutClock = <T>(run: () => T): T => {
      const { statSync } = fs;
      jest.spyOn(fs, 'statSync').mockImplementation((file) => Object.assign(statSync(file), { ctimeMs: 0 }));
      const result = run();
      jest.restoreAllMocks();
      return result;
    };
    const watch = watchWithoutClock(() => new FileWatch([volume.at('key')]));
    change(volume);
    expect(watchWithoutClock(() => pollThrice(watch))).toEqual(ONE_CHANGE);
  });
});
