import { createSecretKey, hkdfSync, randomBytes } from 'node:crypto';
import { deriveKey, hkdfExpand } from './encryption-keys.js';
import { EncryptedRow } from './encrypted-row.js';

const VALUE = Buffer.from('JSON.5e1f.{"user":"Ada"}');
const secret = (fill: number) => createSecretKey(Buffer.alloc(32, fill));
const [current, old] = ['current', 'old'].map((name, i) => deriveKey({ name, secret: secret(i) }));
const rowSecret = deriveKey({ name: 'a', secret: secret(9) });

const rowOf = (session: string, keys = [current!, old!], table = 'kask.values'): EncryptedRow =>
  new EncryptedRow(session, { table, row: rowSecret, values: keys, lost: [], writtenFrom: 0 });
const row = rowOf('enwiki:MWSession:x');

describe('EncryptedRow', () => {
  it.each([0, 1, 300, 2_129_920])('decrypts a value of %i bytes, which takes 38 bytes more', (size) => {
    const value = randomBytes(size);
    const stored = row.encrypt(value);
    expect(stored).toHaveLength(size + 38);
    expect(row.decrypt(stored).value.equals(value)).toBe(true);
  });

  it('encrypts the same value differently each time', () => {
    // Uninitialized memory would look like a random nonce.
    const allocate = jest.spyOn(Buffer, 'allocUnsafe').mockImplementation((size) => Buffer.alloc(size));
    const [first, second] = [row.encrypt(VALUE), row.encrypt(VALUE)];
    allocate.mockRestore();
    expect(first.subarray(22)).not.toEqual(second.subarray(22));
    expect(first.includes('JSON')).toBe(false);
  });

  it('decrypts with the key that has encrypted the value', () => {
    const stored = rowOf('enwiki:MWSession:x', [old!]).encrypt(VALUE);
    expect(row.decrypt(stored)).toEqual({ value: VALUE, key: old });
    const withoutOld = rowOf('enwiki:MWSession:x', [current!]);
    expect(() => withoutOld.decrypt(stored)).toThrow(expect.objectContaining({ reason: 'unknown_key' }));
  });

  it('does not decrypt a value of another row, or one that has changed', () => {
    const stored = row.encrypt(VALUE);
    const damaged = expect.objectContaining({ reason: 'damaged' }) as Error;
    expect(() => rowOf('enwiki:MWSession:y').decrypt(stored)).toThrow(damaged);
    for (let size = 0; size < stored.length; size++)
      expect(() => row.decrypt(stored.subarray(0, size))).toThrow(damaged);
    for (let bit = 0; bit < stored.length * 8; bit++) {
      const changed = Buffer.from(stored);
      changed[bit >> 3]! ^= 1 << (bit & 7);
      expect(() => row.decrypt(changed)).toThrow('cannot be decrypted');
    }
  });

  it.each(['kask.other', 'other.values'])('does not decrypt a value that was copied to %s', (table) => {
    const copy = rowOf('enwiki:MWSession:x', [current!], table);
    expect(() => copy.decrypt(row.encrypt(VALUE))).toThrow(expect.objectContaining({ reason: 'damaged' }));
  });

  it('decrypts the value of a session with the longest key', () => {
    const longest = rowOf('k'.repeat(1_024));
    expect(longest.decrypt(longest.encrypt(VALUE)).value).toEqual(VALUE);
  });

  it('derives the key of a session by HKDF with SHA-256', () => {
    const expected = hkdfSync('sha256', Buffer.alloc(32, 1), 'kask sealed value 1', 'value\0enwiki:x', 32);
    expect(hkdfExpand(old!.pseudorandom, 'value', 'enwiki:x')).toEqual(Buffer.from(expected));
  });
});
