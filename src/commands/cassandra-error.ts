import { errors } from 'cassandra-driver';
import { type CheckResult, fail, warn } from '../config/check-result.js';
import type { CassandraSettings } from '../config/sections/cassandra-settings.js';
import { isUnauthorized } from '../modules/storage/cassandra/errors/classification.js';
import { explain } from '../modules/storage/cassandra/errors/node-errors.js';
import type { IgnoredAddress } from '../modules/storage/cassandra/connection/operator-client.js';
import { connectionFix } from '../modules/storage/cassandra/errors/advice.js';
import { ExitCode, type Terminal } from './terminal.js';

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

export function ignoredAddressWarning({ address, mismatch }: IgnoredAddress): CheckResult {
  if (mismatch !== undefined)
    return warn(`node ${address}`, `refused: ${mismatch}`, 'correct cassandra.hosts, or see nodetool status');
  const fix =
    'if nodetool status does not list it, delete it from system.peers and system.peers_v2 on each node';
  return warn('system.peers', `the row for ${address} has no datacenter, and is ignored`, fix);
}
