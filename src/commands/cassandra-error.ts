import { errors } from 'cassandra-driver';
import type { CassandraSettings } from '../config/sections/cassandra-settings.js';
import { explain, isUnauthorized } from '../modules/storage/cassandra/cassandra-errors.js';
import { connectionFix } from './connection-fix.js';
import { ExitCode, fail, type Terminal } from './terminal.js';

/** Reports why a command that uses Cassandra has failed. Returns the exit code. */
export function reportCassandraError(
  error: unknown,
  settings: CassandraSettings,
  terminal: Terminal,
): number {
  terminal.report(fail('cassandra', explain(error), connectionFix(error, settings)));
  if (isUnauthorized(error)) return ExitCode.noPermission;
  return error instanceof errors.ResponseError ? ExitCode.faults : ExitCode.unavailable;
}
