import { createHmac, createSecretKey, type KeyObject } from 'node:crypto';
import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { InjectMetric } from '@willsoto/nestjs-prometheus';
import { PinoLogger } from 'nestjs-pino';
import { Counter, type Gauge, register } from 'prom-client';
import { FileWatch } from '../../../config/files/file-watch.js';
import { type NamedSecret, readEncryptionKeys } from '../../../config/files/key-files.js';
import { NOT_ENCRYPTED } from '../../../config/sections/namespace-settings.js';
import { StartError } from '../../../config/start-error.js';

/**
 * The start of every encrypted value. The first byte occurs in no UTF-8 text, and the second is the number of
 * the format.
 */
export const MAGIC = Buffer.from([0xff, 0x01]);
/** Size of the id by which a stored value names its encryption key. */
const ID_BYTES = 8;
const FINGERPRINT_BYTES = 4;
export const HEADER_BYTES = MAGIC.length + ID_BYTES;
/**
 * The salt of HKDF-Extract. It is part of the stored format: after a change, no existing value could be
 * decrypted.
 */
const HKDF_SALT = 'kask sealed value 1';

const ROW_SECRET_CHANGED =
  'the row secret has changed: if the file is wrong, restore it; if this process has the wrong secret, restart it; to replace the secret, use `previous`';

/** An encryption key for values, derived from a `value` line of the key file. */
export interface ValueKey {
  readonly name: string;
  /**
   * MAGIC and the id of this key, which begin each value that the key encrypts. The id is derived from the
   * secret, so two secrets with the same name are not confused.
   */
  readonly header: Buffer;
  /** The pseudorandom key of HKDF (RFC 5869, section 2.2). */
  readonly pseudorandom: KeyObject;
}

export interface EncryptionKeys {
  /** The first key encrypts; the others decrypt older values. */
  readonly values: readonly ValueKey[];
  /** Hashes session keys into the keys of rows. */
  readonly row: NamedSecret;
  /** Ids of lost value keys, in hexadecimal. An id has no effect while its key is in `values`. */
  readonly lost: readonly string[];
}

/** Values of the labels in metrics for sessions that are not encrypted. */
export const UNENCRYPTED = { row: 'unencrypted', key: 'none' };

/** The current keys of a file. A reload replaces `keys`, so read the property anew for each request. */
export interface EncryptionKeyFile {
  keys: EncryptionKeys;
}

/** Reloads key files when they change, and has the metrics of keys and decryption. */
@Injectable()
export class EncryptionKeysService implements OnApplicationShutdown {
  private readonly files = new Map<string, EncryptionKeyFile>();
  private readonly watches: FileWatch[] = [];
  private readonly refusedPaths = new Set<string>();

  constructor(
    @InjectMetric('kask_encryption_reads_total') readonly reads: Counter,
    @InjectMetric('kask_encryption_decryption_failures_total') readonly failures: Counter,
    @InjectMetric('kask_encryption_key_info') private readonly keyInfo: Gauge,
    @InjectMetric('kask_reload_refused') private readonly isRefused: Gauge<'file'>,
    private readonly logger: PinoLogger,
  ) {}

  /**
   * Reads a key file, and reloads it from then on. Calls with the same path return the same object.
   *
   * @param path the value of a `key_file` setting; for `none`, the result is undefined
   * @throws StartError if the file is unreadable or invalid
   */
  open(path: string): EncryptionKeyFile | undefined {
    if (path === NOT_ENCRYPTED) return undefined;
    const opened = this.files.get(path);
    if (opened) return opened;
    const watch = new FileWatch([path]);
    const { keys, faults } = readKeys(path);
    if (!keys) throw new StartError(`${path}: ${faults.join('; ')}`);
    const file = { keys };
    if (this.files.size === 0) this.exposeMetrics();
    this.initializeReads(keys);
    this.files.set(path, file);
    this.reportKeys();
    this.watches.push(watch);
    watch.follow(
      () => this.reload(path, file),
      (fault) => this.refuse(path, [fault]),
    );
    return file;
  }

  onApplicationShutdown(): void {
    for (const watch of this.watches) watch.close();
  }

  /** A file that is invalid, or would hide sessions, leaves the old keys in use. */
  private reload(path: string, file: EncryptionKeyFile): void {
    const { keys, faults } = readKeys(path);
    if (keys) faults.push(...checkReplacement(file.keys, keys));
    if (!keys || faults.length > 0) return this.refuse(path, faults);
    this.refusedPaths.delete(path);
    this.isRefused.set({ file: 'encryption' }, Math.min(1, this.refusedPaths.size));
    this.initializeReads(keys);
    file.keys = keys;
    this.reportKeys();
    const values = keys.values.map(({ name }) => name).join(', ');
    this.logger.info({
      msg: 'encryption keys reloaded',
      values,
      row: keys.row.name,
      lost: keys.lost.join(', '),
    });
  }

  private refuse(path: string, faults: string[]): void {
    this.refusedPaths.add(path);
    this.isRefused.set({ file: 'encryption' }, 1);
    this.logger.error({
      msg: 'cannot use the new encryption keys: the old ones stay in use',
      file: path,
      faults,
    });
  }

  /** Starts the counters at 0, which also shows that this process has the keys. */
  private initializeReads({ row, values }: EncryptionKeys): void {
    for (const { name: key } of values) this.reads.inc({ row: row.name, key }, 0);
  }

  /** Reports a fingerprint of each secret in use, so that the secrets of processes can be compared. */
  private reportKeys(): void {
    this.keyInfo.reset();
    for (const [file, { keys }] of this.files) {
      const report = (kind: string, { name, pseudorandom }: ValueKey) => {
        const fingerprint = hkdfExpand(pseudorandom, 'fingerprint').toString('hex', 0, FINGERPRINT_BYTES);
        this.keyInfo.set({ file, kind, name, fingerprint }, 1);
      };
      // A plain HMAC with the row secret would be the start of a session's row key.
      report('row', deriveValueKey(keys.row));
      for (const key of keys.values) report('value', key);
    }
  }

  private exposeMetrics(): void {
    register.registerMetric(this.reads);
    register.registerMetric(this.failures);
    register.registerMetric(this.keyInfo);
    this.isRefused.set({ file: 'encryption' }, 0);
    this.reads.inc(UNENCRYPTED, 0);
    for (const reason of ['unknown_key', 'lost_key', 'damaged']) this.failures.inc({ reason }, 0);
  }
}

/**
 * Derives 32 bytes with HKDF-Expand and SHA-256, which takes a single block (RFC 5869 section 2.3). The
 * `info` of HKDF is `purpose`, a NUL and the session key.
 */
export function hkdfExpand(pseudorandom: KeyObject, purpose: string, session = ''): Buffer {
  return createHmac('sha256', pseudorandom).update(`${purpose}\0${session}\x01`).digest();
}

/** Derives a key and its id from a secret with HKDF (RFC 5869). Every process gets the same result. */
export function deriveValueKey({ name, secret }: NamedSecret): ValueKey {
  const extracted = createHmac('sha256', HKDF_SALT).update(secret.export()).digest();
  const pseudorandom = createSecretKey(extracted);
  const id = hkdfExpand(pseudorandom, 'id').subarray(0, ID_BYTES);
  return { name, header: Buffer.concat([MAGIC, id]), pseudorandom };
}

/** Returns a fault if new keys would hide the sessions that a process writes with its present keys. */
function checkReplacement(present: EncryptionKeys, { row, values, lost }: EncryptionKeys): string[] {
  // With another row secret, this process would find no session, and its deletes would miss them.
  if (!row.secret.equals(present.row.secret)) return [ROW_SECRET_CHANGED];
  // A file from before a rotation lacks the key that encrypts. Ids are compared, because names may change.
  const { name, header } = present.values[0]!;
  const id = header.toString('hex', MAGIC.length);
  if (values.some((key) => key.header.equals(header)) || lost.includes(id)) return [];
  return [
    `the file lacks the secret of \`value ${name}\`, with which this process encrypts: restore that line at the top, or add \`lost: ${id}\` to end the sessions of that key`,
  ];
}

function readKeys(file: string): { keys?: EncryptionKeys; faults: string[] } {
  const { keys, faults } = readEncryptionKeys(file);
  return { keys: keys && { ...keys, values: keys.values.map(deriveValueKey) }, faults };
}
