import { KeyPattern } from './key-pattern.js';

describe('KeyPattern', () => {
  it.each([
    ['*:MWSession:*', 'enwiki:MWSession:x', true],
    ['*:MWSession:*', ':MWSession:', true],
    ['*:MWSession:*', 'enwiki:mwsession:x', false],
    ['*:MWSession:*', 'enwiki:MWSession', false],
    ['enwiki:MWSession:x', 'enwiki:MWSession:x', true],
    ['enwiki:MWSession:x', 'enwiki:MWSession:xy', false],
    ['.*:[a-z]+', 'x:y', false],
  ])('%s matches %s: %p', (pattern, key, expected) => {
    expect(new KeyPattern(pattern).matches(key)).toBe(expected);
  });

  it('matches the same keys as a regular expression', () => {
    const texts = Array.from({ length: 3 ** 5 }, (_, n) => n.toString(3).padStart(5, '0'));
    const keys = texts.map((text) => text.replaceAll('2', ''));
    for (const text of texts) {
      const pattern = new KeyPattern(text.replaceAll('2', '*'));
      const expected = new RegExp(`^${text.replaceAll('2', '.*')}$`);
      expect(keys.filter((key) => pattern.matches(key))).toEqual(keys.filter((key) => expected.test(key)));
    }
  });
});
