import { chmodSync, readFileSync, renameSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { controlTimers, noticeChangedFiles } from '../../../test/harness/jest/timers.js';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import { FileWatch } from './file-watch.js';

describe('FileWatch', () => {
  const directory = temporaryDirectory();
  const at = (name: string) => path.join(directory, name);
  controlTimers();

  it('reports a change since its construction, and each later one', () => {
    for (const name of ['cert', 'key']) writeFileSync(at(name), 'first');
    const watch = new FileWatch([at('cert'), at('key')]);
    writeFileSync(at('key'), 'second');
    const contents: string[] = [];
    watch.follow(
      () => contents.push(readFileSync(at('cert'), 'utf8') + readFileSync(at('key'), 'utf8')),
      jest.fn(),
    );
    noticeChangedFiles();
    // Kubernetes replaces a link.
    writeFileSync(at('elsewhere'), 'third');
    symlinkSync('elsewhere', at('link'));
    renameSync(at('link'), at('cert'));
    noticeChangedFiles();
    watch.close();
    expect(contents).toEqual(['firstsecond', 'thirdsecond']);
  });

  it('reports a change of the mode, which can make a file readable', () => {
    writeFileSync(at('secret'), 'text', { mode: 0o200 });
    const watch = new FileWatch([at('secret')]);
    // The clock of a file system advances in steps of several milliseconds.
    const { ctimeMs } = statSync(at('secret'));
    while (statSync(at('secret')).ctimeMs === ctimeMs) chmodSync(at('secret'), 0o600);
    const onChange = jest.fn();
    watch.follow(onChange, jest.fn());
    noticeChangedFiles();
    watch.close();
    expect(onChange).toHaveBeenCalledTimes(1);
  });
});
