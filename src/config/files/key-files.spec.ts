import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { inspect } from 'node:util';
import { REPOSITORY } from '../../../test/harness/repository.js';
import { temporaryDirectory } from '../../../test/harness/system/temporary-directory.js';
import { parseEncryptionKeys, readLogSecret } from './key-files.js';

const secret = (fill: number): string => Buffer.alloc(32, fill).toString('base64');

const FILE = `# made with openssl rand -base64 32
value 2027-01: ${secret(1)}

value 2026-07: ${secret(2)}
row first: ${secret(3)}
`;

describe('an encryption key file', () => {
  it('has value keys in the order of their lines, and a row secret', () => {
    const { keys, faults } = parseEncryptionKeys(FILE.replaceAll('\n', '\r\n'));
    expect(faults).toEqual([]);
    expect(keys?.values.map(({ name }) => name)).toEqual(['2027-01', '2026-07']);
    expect(keys?.row.name).toBe('first');
  });

  it.each<[string, (text: string) => string]>([
    ['blanks at the ends of lines', (text) => text.replaceAll('\n', ' \n')],
    ['indented lines', (text) => text.replace(/^/gm, '  ')],
    ['tabs', (text) => text.replaceAll(' ', '\t')],
    ['no-break spaces', (text) => text.replaceAll(' ', '\u00a0')],
    ['blanks before the colons', (text) => text.replaceAll(':', ' :')],
    ['CR', (text) => text.replaceAll('\n', '\r')],
    ['comments after the entries', (text) => text.replaceAll('\n', ' # a note\n')],
    ['an id in capitals', (text) => text.replace('abcdef', 'ABCDEF')],
  ])('has the same keys with %s', (_, save) => {
    const { keys } = parseEncryptionKeys(save(`${FILE}lost: 0123456789abcdef\n`));
    const secrets = [...keys!.values, keys!.row].map((key) => key.secret.export().toString('base64'));
    expect([secrets, keys!.lost]).toEqual([[1, 2, 3].map(secret), ['0123456789abcdef']]);
  });

  it('is refused with the secrets of the guide', () => {
    const guide = readFileSync(path.join(REPOSITORY, 'docs/run/encryption.md'), 'utf8');
    const { faults } = parseEncryptionKeys(guide.match(/^(value|row) .*=$/gm)!.join('\n'));
    expect(faults).toEqual([expect.stringContaining('sample'), expect.stringContaining('sample')]);
  });

  it('has the ids of lost keys', () => {
    const ids = ['0123456789abcdef', '00000000000000ff'];
    expect(parseEncryptionKeys(FILE + ids.map((id) => `lost: ${id}\n`).join('')).keys?.lost).toEqual(ids);
  });

  it.each([
    ['a name in place of the id of a lost key', `${FILE}lost: 2026-07`, [/^line 6 is not .*`lost: ID`/]],
    ['two entries in a line', `${FILE.trim()}value a: ${secret(9)}`, [/^line 5 lacks a line break/]],
    ['nothing', '', ['there is no `value` line', 'there is no `row` line']],
    ['no row', `value a: ${secret(1)}`, ['there is no `row` line']],
    ['31 bytes', `value a: ${Buffer.alloc(31).toString('base64')}`, [/^line 1: the secret is not/]],
    ['a secret in hexadecimal', `${FILE}value a: ${'5e'.repeat(32)}`, [/^line 6: the secret is not/]],
    ['a secret without a name', secret(1), [/^line 1 is not `value NAME/]],
    ['an unknown kind', `${FILE}next-row a: ${secret(9)}`, [/^line 6 is not `value NAME/]],
    ['two names of one secret', `${FILE}value a: ${secret(1)}`, ['line 6: the same secret as in line 2']],
    ['a secret for two purposes', `${FILE}value a: ${secret(3)}`, ['line 6: the same secret as in line 5']],
    ['a name of two secrets', `${FILE}value 2027-01: ${secret(9)}`, ['line 6: the same name as in line 2']],
    [
      'two row secrets',
      `${FILE}row second: ${secret(9)}`,
      [/^there is more than one `row` line; use `previous`/],
    ],
  ])('is refused with %s', (_, text, expected) => {
    const { keys, faults } = parseEncryptionKeys(text);
    expect(keys).toBeUndefined();
    expect(faults).toEqual(
      expected.map((fault) =>
        typeof fault === 'string' ? fault : (expect.stringMatching(fault) as unknown),
      ),
    );
  });

  it('shows no secret in its faults or when its keys are printed', () => {
    const { faults } = parseEncryptionKeys(
      `value a: ${secret(1).slice(1)}\nrow ${secret(2)}\n${secret(3)}\n`,
    );
    expect(faults).toHaveLength(3);
    const { keys } = parseEncryptionKeys(FILE);
    const shown = faults.join() + inspect(keys, { depth: Infinity, showHidden: true }) + JSON.stringify(keys);
    for (const fill of [1, 2, 3]) {
      expect(shown).not.toContain(secret(fill).slice(2, 12));
      expect(shown).not.toContain(Buffer.alloc(4, fill).toString('hex'));
    }
  });
});

describe('a log key file', () => {
  const directory = temporaryDirectory();

  it.each([
    [Buffer.alloc(32, 0xff), 32, []],
    [Buffer.from([...Buffer.alloc(31, 0xff), 0x20]), 32, []],
    [Buffer.from([...Buffer.alloc(31, 0xff), 0x0a]), 31, []],
    [`${'x'.repeat(32)}\n`, 32, []],
    [`${'x'.repeat(31)}\n`, undefined, ['the secret is shorter than 32 bytes']],
    ['', undefined, ['the secret is shorter than 32 bytes']],
  ])('with %j holds a secret of %s bytes', (content, bytes, faults) => {
    const file = path.join(directory, 'secret');
    writeFileSync(file, content);
    const found = readLogSecret(file);
    expect([found.keys?.length, found.faults]).toEqual([bytes, faults]);
  });

  it.each(['A\nB', 'A\r\nB\r\n', '\uFEFFA\nB\n\n', '\n  A \n  B\t\n'])(
    'has the same secret as %j',
    (layout) => {
      const file = path.join(directory, 'secret');
      writeFileSync(
        file,
        layout.replace(/[AB]/g, (letter) => letter.repeat(20)),
      );
      expect(readLogSecret(file).keys?.toString()).toBe(`${'A'.repeat(20)}\n${'B'.repeat(20)}`);
    },
  );

  it('is refused if it cannot be read', () => {
    const { faults } = readLogSecret(path.join(directory, 'absent'));
    expect(faults).toEqual(['the file cannot be read (ENOENT)']);
  });
});
