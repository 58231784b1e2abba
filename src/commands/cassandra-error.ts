import { type CheckResult, fail, warn } from '../config/check-result.js';
import type { Failure, IgnoredAddress } from '../modules/storage/cassandra/cassandra-admin.js';
import { ExitCode, type Terminal } from './terminal.js';

/** Reports why a command that uses Cassandra has failed. Returns the exit code. */
export function reportCassandraFailure({ kind, reason, fix }: Failure, terminal: Terminal): number {
  terminal.report(fail('cassandra', reason, fix));
  if (kind === 'unauthorized') return ExitCode.noPermission;
  return kind === 'refused' ? ExitCode.faults : ExitCode.unavailable;
}

export function ignoredAddressWarning({ address, mismatch }: IgnoredAddress): CheckResult {
  if (mismatch !== undefined)
    return warn(`node ${address}`, `refused: ${mismatch}`, 'correct cassandra.hosts, or see nodetool status');
  const fix =
    'if nodetool status does not list it, delete it from system.peers and system.peers_v2 on each node';
  return warn('system.peers', `the row for ${address} has no datacenter, and is ignored`, fix);
}
