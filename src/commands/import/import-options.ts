import { readText } from '../../config/files.js';
import { UsageError } from '../command-line.js';
import type { RedisCredentials } from './redis.js';
import type { Conversion } from './session-value.js';

/** The options of `kask import`, as commander parses them. */
export interface GivenImportOptions {
  from: string;
  match: string;
  strip?: string;
  add?: string;
  values: Conversion['format'];
  state?: string;
  rate?: number;
  dryRun?: boolean;
  ca?: string;
  cert?: string;
  key?: string;
}

export interface ImportOptions {
  from: URL;
  credentials: RedisCredentials;
  /** Selects names in Redis, as a glob. */
  match: string;
  /** A prefix of names in Redis that keys in Kask do not have. */
  strip: string;
  /** A prefix of keys in Kask that names in Redis do not have. */
  add: string;
  conversion: Conversion;
  /** The path of the file that stores the progress. */
  state?: string;
  /** The maximum number of sessions per second. */
  rate?: number;
  isDryRun: boolean;
}

/** Checks the options of the command line, and reads the secrets from the environment. Throws a UsageError. */
export function importOptionsOf(given: GivenImportOptions): ImportOptions {
  const { match, strip = '', add = '', state, rate, ca, cert, key } = given;
  const from = redisAddress(given.from);
  check(match.startsWith(strip), "'--match' must begin with the prefix of '--strip'");
  check((cert === undefined) === (key === undefined), "'--cert' and '--key' need each other");
  check(
    from.protocol === 'rediss:' || !(ca ?? cert),
    "'--ca', '--cert' and '--key' need '--from rediss://…'",
  );
  return {
    ...{ from, match, strip, add, state, rate },
    credentials: {
      password: secretOf('KASK_IMPORT_PASSWORD'),
      ca: ca && contentOf(ca, '--ca'),
      cert: cert && contentOf(cert, '--cert'),
      key: key && contentOf(key, '--key'),
    },
    conversion: conversionOf(given.values),
    isDryRun: given.dryRun ?? false,
  };
}

function redisAddress(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  check(!url?.password, "'--from' must not contain a password: every user of this machine can read it there");
  const isValid = /^(rediss?:\/\/[^/?#]+(\/\d{0,5})?|unix:\/[^?#]+)$/.test(text);
  if (!url || !isValid) throw usage("'import' needs '--from redis://host[:port][/database]'");
  return url;
}

function conversionOf(format: Conversion['format']): Conversion {
  const hmacKey = secretOf('KASK_IMPORT_HMAC_KEY') ?? '';
  check(format !== 'signed' || hmacKey !== '', "'--values signed' needs the secret in KASK_IMPORT_HMAC_KEY");
  return { format, hmacKey };
}

/** Reads a variable, or the file that the variable with `_FILE` names. */
function secretOf(variable: string): string | undefined {
  const { [variable]: value, [`${variable}_FILE`]: file } = process.env;
  check(!value || !file, `${variable} and ${variable}_FILE are both set`);
  return file ? contentOf(file, `${variable}_FILE`).replace(/\r?\n$/, '') : value || undefined;
}

function contentOf(file: string, option: string): string {
  const text = readText(file);
  if (typeof text !== 'string') throw usage(`The file of ${option} ${text.reason}`);
  return text;
}

function check(condition: boolean, message: string): void {
  if (!condition) throw usage(message);
}

function usage(message: string): UsageError {
  return new UsageError(`${message}; see kask import --help`);
}
