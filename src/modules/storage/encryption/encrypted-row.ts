import { createCipheriv, createDecipheriv, createHmac, randomFillSync } from 'node:crypto';
import type { Row } from '../session.store.js';
import {
  type EncryptionKeys,
  HEADER_BYTES,
  hkdfExpand,
  MAGIC,
  type ValueKey,
} from './encryption-keys.service.js';

/**
 * Begins the keys of encrypted rows. A session whose own key begins with it has no unencrypted row: otherwise, a client could read and
 * write encrypted rows by their keys.
 */
export const ROW_PREFIX = 'kask:row:';
const ALGORITHM = 'aes-256-gcm';
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const VALUE_OFFSET = HEADER_BYTES + NONCE_BYTES;
/** How much longer an encrypted value is. */
const OVERHEAD_BYTES = VALUE_OFFSET + TAG_BYTES;

/**
 * A stored value cannot be decrypted. With the reason `unknown_key`, another process may have the key, so the client gets a 500
 * and the user stays logged in. With the other reasons, no process can decrypt the value. Its session then counts as absent,
 * because errors would prevent a new login (ADR 0009).
 */
export class DecryptionError extends Error {
  override readonly name = 'DecryptionError';
  /** For the log, where the operator finds the id for a `lost` line of the key file. */
  readonly code: string;

  constructor(
    readonly reason: 'unknown_key' | 'lost_key' | 'damaged',
    keyId?: string,
  ) {
    super('a stored value cannot be decrypted');
    this.code = keyId ? `${reason} ${keyId}` : reason;
  }
}

/**
 * The key is an HMAC of the session key. The value consists of the header of its encryption key, a nonce, the ciphertext and its tag
 * (AES-256-GCM, NIST SP 800-38D). Each session has a derived key of its own, so random nonces do not collide. Header, keyspace, table
 * and row key are authenticated, so a value that is copied to another row cannot be decrypted.
 */
export class EncryptedRow implements Row {
  readonly table: string;
  readonly key: string;
  readonly name: string;
  readonly writtenFrom: number;
  private readonly valueKeys: readonly ValueKey[];
  private readonly lostKeyIds: readonly string[];

  constructor(
    private readonly session: string,
    place: { table: string; writtenFrom: number } & EncryptionKeys,
  ) {
    const { name, secret } = place.row;
    this.table = place.table;
    this.key = ROW_PREFIX + createHmac('sha256', secret).update(session).digest('base64url');
    this.name = name;
    this.writtenFrom = place.writtenFrom;
    this.valueKeys = place.values;
    this.lostKeyIds = place.lost;
  }

  encrypt(value: Buffer): Buffer {
    const key = this.valueKeys[0]!;
    const stored = Buffer.allocUnsafe(OVERHEAD_BYTES + value.length);
    key.header.copy(stored);
    randomFillSync(stored, HEADER_BYTES, NONCE_BYTES);
    const cipher = createCipheriv(ALGORITHM, this.deriveKey(key), nonceOf(stored));
    cipher.setAAD(this.authenticatedData(key));
    cipher.update(value).copy(stored, VALUE_OFFSET);
    cipher.final();
    cipher.getAuthTag().copy(stored, VALUE_OFFSET + value.length);
    return stored;
  }

  decrypt(stored: Buffer): { value: Buffer; keyName: string } {
    if (stored.length < OVERHEAD_BYTES) throw new DecryptionError('damaged');
    const key = this.valueKeys.find(({ header }) => header.compare(stored, 0, HEADER_BYTES) === 0);
    if (!key) throw this.errorOfMissingKey(stored);
    const options = { authTagLength: TAG_BYTES };
    const decipher = createDecipheriv(ALGORITHM, this.deriveKey(key), nonceOf(stored), options);
    decipher.setAAD(this.authenticatedData(key));
    decipher.setAuthTag(stored.subarray(-TAG_BYTES));
    const value = decipher.update(stored.subarray(VALUE_OFFSET, -TAG_BYTES));
    try {
      decipher.final();
    } catch {
      throw new DecryptionError('damaged');
    }
    return { value, keyName: key.name };
  }

  private errorOfMissingKey(stored: Buffer): DecryptionError {
    if (MAGIC.compare(stored, 0, MAGIC.length) !== 0) return new DecryptionError('damaged');
    const id = stored.toString('hex', MAGIC.length, HEADER_BYTES);
    return new DecryptionError(this.lostKeyIds.includes(id) ? 'lost_key' : 'unknown_key', id);
  }

  private deriveKey({ pseudorandom }: ValueKey): Buffer {
    return hkdfExpand(pseudorandom, 'value', this.session);
  }

  private authenticatedData({ header }: ValueKey): Buffer {
    return Buffer.concat([header, Buffer.from(`${this.table}\0${this.key}`)]);
  }
}

function nonceOf(stored: Buffer): Buffer {
  return stored.subarray(HEADER_BYTES, VALUE_OFFSET);
}
