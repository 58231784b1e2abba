import { IsBoolean, IsInt, IsOptional, Min } from 'class-validator';
import { readEnvironment } from './environment.js';
import { ValidationReport } from './validation-report.js';
import { SettingsReader } from './settings-reader.js';
import { Settings } from '../settings.js';

describe('a setting with only the decorators of class-validator', () => {
  for (const rule of [IsOptional(), Min(1), IsInt()]) rule(Settings.prototype, 'max_notes');
  for (const rule of [IsOptional(), IsBoolean()]) rule(Settings.prototype, 'has_notes');

  function read(file: Record<string, string>, env: NodeJS.ProcessEnv = {}) {
    const report = new ValidationReport();
    const settings = new SettingsReader(readEnvironment(env, report), report).read(
      new Map(Object.entries(file)),
    );
    return { settings, faults: report.faults, warnings: report.warnings };
  }

  it('is read from the file and from the environment', () => {
    const expected = { settings: { max_notes: 5, has_notes: true }, faults: [], warnings: [] };
    expect(read({ max_notes: '5' }, { KASK_HAS_NOTES: 'yes' })).toMatchObject(expected);
  });

  it('is validated', () => {
    expect(read({ max_notes: '0' }).faults).toEqual([
      expect.stringMatching(/^max_notes.* is 0.*isInt\(\), min\(1\)/),
    ]);
  });
});
