import type { IncomingHttpHeaders } from 'node:http';
import { isMet } from '../storage/session-store.js';
import { conditionOf, entityTagOf, isNotModified } from './preconditions.js';

const VALUE = Buffer.from('value');
const OTHER_VALUE = Buffer.from('other');
const TAG = entityTagOf(VALUE);
const OTHER = entityTagOf(OTHER_VALUE);
const ATOMIC = { name: 'carts', atomic: true };
const PLAIN = { name: 'sessions', atomic: false };

it('entityTagOf returns a strong tag of 22 characters', () => {
  expect(TAG).toMatch(/^"[\w-]{22}"$/);
  expect(entityTagOf(Buffer.from('value'))).toBe(TAG);
  expect(OTHER).not.toBe(TAG);
});

describe('isNotModified', () => {
  it.each<[IncomingHttpHeaders, boolean]>([
    [{}, false],
    [{ 'if-none-match': TAG }, true],
    [{ 'if-none-match': `W/${TAG}` }, true],
    [{ 'if-none-match': '*' }, true],
    [{ 'if-none-match': OTHER }, false],
    [{ 'if-none-match': `${OTHER}, ${TAG}` }, true],
    [{ 'if-none-match': `,, "a,b" ,\t${TAG} ,` }, true],
    [{ 'if-none-match': `"", "${'x'.repeat(100)}"` }, false],
    [{ 'if-match': TAG }, false],
    [{ 'if-match': '*' }, false],
    [{ 'if-match': `W/${TAG}, ${TAG}` }, false],
    [{ 'if-match': TAG, 'if-none-match': TAG }, true],
    [{ 'if-match': TAG, 'if-none-match': OTHER }, false],
  ])('of %j is %j', (headers, expected) => expect(isNotModified(headers, TAG)).toBe(expected));

  it.each<IncomingHttpHeaders>([
    { 'if-match': OTHER },
    { 'if-match': `W/${TAG}` },
    { 'if-match': OTHER, 'if-none-match': TAG },
  ])('throws a 412 for %j', (headers) =>
    expect(() => isNotModified(headers, TAG)).toThrow(expect.objectContaining({ status: 412 })),
  );

  it('refuses an invalid list of tags', () => {
    const invalid = ['', ' ', ',', 'tag', '"tag', 'tag"', '"a" "b"', 'w/"a"', 'W/ "a"'];
    const badRequest = expect.objectContaining({ problem: 'bad_request' }) as Error;
    for (const text of [...invalid, '*, "a"', '"a", *', '" "', "'a'"]) {
      for (const header of ['if-match', 'if-none-match'])
        expect(() => isNotModified({ [header]: text }, TAG)).toThrow(badRequest);
      expect(() => conditionOf({ 'if-match': text }, ATOMIC)).toThrow(badRequest);
    }
  });

  it('takes linear time', () => {
    const started = performance.now();
    for (const part of [' ', ',', '"a" ', '"'])
      expect(() => isNotModified({ 'if-match': `${part.repeat(16_000)}x` }, TAG)).toThrow();
    expect(performance.now() - started).toBeLessThan(1_000);
  });
});

describe('conditionOf', () => {
  it('is undefined in a namespace that is not atomic, where compare-and-set is refused', () => {
    expect(conditionOf({}, PLAIN, { canCreate: true })).toBeUndefined();
    const refusal = { problem: 'not_atomic', detail: 'The namespace sessions is not declared atomic' };
    for (const headers of [
      { 'if-match': TAG },
      { 'if-none-match': '*' },
      { 'if-match': '*', 'if-none-match': '*' },
    ])
      expect(() => conditionOf(headers, PLAIN, { canCreate: true })).toThrow(
        expect.objectContaining(refusal),
      );
  });

  it.each<[IncomingHttpHeaders, boolean[]]>([
    [{}, [true, true, true]],
    [{ 'if-none-match': '*' }, [true, false, false]],
    [{ 'if-match': '*' }, [false, true, true]],
    [{ 'if-match': TAG }, [false, true, false]],
    [{ 'if-match': `${OTHER}, ${TAG}` }, [false, true, true]],
    [{ 'if-match': `W/${TAG}` }, [false, false, false]],
  ])('of %j is met by no session, the same value, another value: %j', (headers, expected) => {
    const condition = conditionOf(headers, ATOMIC, { canCreate: true })!;
    expect([undefined, VALUE, OTHER_VALUE].map((value) => isMet(condition, value))).toEqual(expected);
  });

  it.each<[IncomingHttpHeaders, boolean]>([
    [{ 'if-none-match': TAG }, true],
    [{ 'if-none-match': '*' }, false],
    [{ 'if-match': '*', 'if-none-match': '*' }, true],
  ])('refuses %j of a write that can create a session: %j', (headers, canCreate) =>
    expect(() => conditionOf(headers, ATOMIC, { canCreate })).toThrow(
      expect.objectContaining({ problem: 'bad_request' }),
    ),
  );
});
