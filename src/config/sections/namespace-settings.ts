import { isBasePath } from '../addresses.js';
import { keyPatterns } from '../namespaces/key-pattern.js';
import { IsPath, IsSection, IsText, IsTextList, IsTimestamp, IsWholeNumber } from '../reader/schema.js';

/** The format of the `base_uri` settings. `convert` adds a missing `/` at either end. */
export const basePath = {
  expected: 'a path of `A-Z a-z 0-9 . _ ~ - /`, not below `/healthz`, `/metrics` or `/openapi`',
  accepts: isBasePath,
  convert: (path: string) => path && path.replace(/^(?!\/)/, '/').replace(/(?<!\/)$/, '/'),
};

const tableName = {
  expected: 'the name of a table, such as `values` or `sessions.values`',
  accepts: (name: string) => /^(\w{1,48}\.)?\w{1,48}$/.test(name),
};

/** The value of `key_file` for sessions that are stored as they are. */
export const NOT_ENCRYPTED = 'none';
const keyFile = `a key file, or \`${NOT_ENCRYPTED}\``;

/**
 * How long after `until` renewals leave sessions in the previous place. Another process may still write
 * there, because the write is slow or the clock of that process is behind. A renewal that moves the session
 * and fails halfway would hide that write.
 */
export const RENEWALS_STAY_MS = 60_000;

export class PreviousSettings {
  /** Table that held the sessions before the move. Default: the current table. */
  @IsText({ ...tableName, refusesEmpty: true })
  table?: string;

  /** Key file that encrypted the sessions before the move, or `none`. Default: the current key file. */
  @IsPath(keyFile, { refusesEmpty: true })
  key_file?: string;

  /**
   * Time at which Kask switches its writes to the new table or key file. Restart every process with this
   * setting before then.
   */
  @IsTimestamp({ required: true, refusesEmpty: true })
  until!: string;
}

/**
 * The settings of one namespace. A setting that has the same name in `Settings` is inherited from there, and
 * must have no initial value here.
 */
export class NamespaceSettings {
  /**
   * Session keys in this namespace. Default: all keys below its `base_uri` that are in no other namespace.
   */
  @IsTextList(keyPatterns)
  keys?: string[];

  /** Path that precedes its session keys. Default: `base_uri` of the service. */
  @IsText(basePath)
  base_uri?: string;

  /** Table with its sessions. Default: `cassandra.table` in `cassandra.keyspace`. */
  @IsText(tableName)
  table?: string;

  /** Key file that encrypts its sessions, or `none`. Default: `encryption.key_file`. */
  @IsPath(keyFile)
  key_file?: string;

  /** Where the sessions of all its keys were before they moved. */
  @IsSection(PreviousSettings)
  previous?: PreviousSettings;

  /** TTL of its sessions whose client does not set one. Default: `default_ttl` of the service. */
  @IsWholeNumber({ min: 0, max: 630720000, unit: 'seconds' })
  default_ttl?: number;

  /** Longest TTL of a session. Default: `max_ttl` of the service, or `default_ttl` if that is longer. */
  @IsWholeNumber({ min: 1, max: 630720000, unit: 'seconds' })
  max_ttl?: number;

  /** Maximum size of a session. Default: `max_value_bytes` of the service. */
  @IsWholeNumber({ min: 1, max: 104857600, unit: 'bytes' })
  max_value_bytes?: number;

  /** How much this process may write per second, on average, including keys; `0` means no limit. */
  @IsWholeNumber({ min: 0, max: 1000000000000, unit: 'bytes' })
  write_bytes_per_second = 0;

  /** Maximum number of concurrent reads and writes in this process; `0` means no limit. */
  @IsWholeNumber({ min: 0, max: 2048 })
  max_concurrent = 0;
}
