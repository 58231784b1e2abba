import { type CheckResult, fail, ok, warn } from '../../config/check-result.js';
import { errorCode } from '../../config/files/files.js';
import type { CassandraSettings } from '../../config/sections/cassandra-settings.js';
import type { Settings } from '../../config/settings.js';
import { explain } from '../../modules/storage/cassandra/cassandra-errors.js';
import { addressesOf, addressOf } from '../../modules/storage/cassandra/connection/contact-points.js';
import type { LiveNode } from '../../modules/storage/cassandra/schema/live-schema.js';
import { connectionFix } from '../connection-fix.js';
import { checkExpiry } from './certificates.js';
import type { Cluster } from './cluster.js';
import { type NodeVisit, visitNode } from './test-connections.js';

export const MAX_CONNECT_MS = 5_000;
/** If more nodes than this are healthy, the output has their number for each datacenter instead of a line for each node. */
const MAX_LISTED = 12;
const NOT_A_NODE = 'correct cassandra.hosts; never start a removed node with its old data';

/** Looks up each host with the resolver of this machine, as the service does. */
export function checkDns({ cassandra }: Settings): Promise<CheckResult[]> {
  return Promise.all(
    cassandra.hosts.map(async (host) => {
      const startedAt = performance.now();
      try {
        const addresses = await addressesOf(host);
        const durationMs = (performance.now() - startedAt).toFixed(1);
        return ok(`dns ${host}`, `${addresses.join(', ')} in ${durationMs} ms`);
      } catch (error) {
        const fix = 'correct cassandra.hosts, or the DNS of this machine';
        return fail(`dns ${host}`, `no address (${errorCode(error)})`, fix);
      }
    }),
  );
}

/** Returns the addresses of `cassandra.hosts` and of all other nodes that the cluster has, except ignored ones. */
export async function nodeAddresses(
  cassandra: CassandraSettings,
  { schema, ignored = [] }: Cluster,
): Promise<string[]> {
  const contacts = await Promise.all(cassandra.hosts.map((host) => addressesOf(host).catch(() => [])));
  const nodes = schema?.nodes.map((node) => addressOf(node)) ?? [];
  return [...new Set([...contacts.flat(), ...nodes])].filter(
    (each) => !ignored.some(({ address }) => address === each),
  );
}

/** Connects to the nodes in `cassandra.hosts` and to all other nodes of the cluster, in the same way as the service. */
export async function checkNodes({ cassandra }: Settings, cluster: Promise<Cluster>): Promise<CheckResult[]> {
  const { schema } = await cluster;
  const nodes = new Map(schema?.nodes.map((node) => [addressOf(node), node]));
  const checked = await Promise.all(
    (await nodeAddresses(cassandra, await cluster)).map(async (address) => {
      const node = nodes.get(address);
      const results = await connect(address, cassandra, { node, isUnknown: schema !== undefined && !node });
      return { datacenter: node?.datacenter ?? 'unknown datacenters', results };
    }),
  );
  const healthy = checked.filter(({ results }) => results.every(({ verdict }) => verdict === 'ok'));
  if (healthy.length <= MAX_LISTED) return checked.flatMap(({ results }) => results);
  const counts = [...new Set(healthy.map(({ datacenter }) => datacenter))].map((name) => {
    const { length } = healthy.filter(({ datacenter }) => datacenter === name);
    return ok(`nodes in ${name}`, `${length} accept connections`);
  });
  return [...checked.filter((each) => !healthy.includes(each)).flatMap(({ results }) => results), ...counts];
}

/** @param isUnknown whether the cluster has no node with this address */
async function connect(
  address: string,
  cassandra: CassandraSettings,
  { node, isUnknown }: { node?: LiveNode; isUnknown: boolean },
): Promise<CheckResult[]> {
  const what = `node ${address}`;
  const about = isUnknown
    ? 'not a node of the cluster, '
    : node
      ? `${node.datacenter}, ${node.release ?? 'unknown release'}, `
      : '';
  let visit: NodeVisit;
  try {
    visit = await visitNode(cassandra, address, Math.min(cassandra.connect_timeout_ms, MAX_CONNECT_MS));
  } catch (error) {
    if (isUnknown) return [warn(what, about + explain(error), NOT_A_NODE)];
    // The service needs the nodes of other datacenters only for its fallback.
    const isRemote = node && cassandra.local_dc && node.datacenter !== cassandra.local_dc;
    return [(isRemote ? warn : fail)(what, about + explain(error), connectionFix(error, cassandra))];
  }
  const { tcpMs, tlsMs, names = 'no name', validity } = visit;
  const found = `${about}TCP in ${tcpMs.toFixed(1)} ms${tlsMs === undefined ? '' : `, TLS in ${tlsMs.toFixed(1)} ms`}`;
  const isDown = node && !node.isUp;
  const results = [
    isDown
      ? warn(what, `${found}, but other nodes report that it is down`, 'see nodetool status')
      : ok(what, found),
  ];
  if (!validity) return results;
  const expiry = checkExpiry(`certificate of ${address}`, names, validity);
  return expiry.verdict === 'ok' ? results : [...results, expiry];
}
