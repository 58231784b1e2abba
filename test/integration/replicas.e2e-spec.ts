import { randomBytes } from 'node:crypto';
import request from 'supertest';
import { CassandraCluster } from '../harness/cassandra/cluster.js';
import { withClient } from '../harness/cassandra/node-client.js';
import { eventually } from '../harness/cassandra/poll.js';
import { KaskProcess } from '../harness/kask.js';
import { OtlpReceiver } from '../harness/otlp-receiver.js';

jest.setTimeout(300_000);

let cluster: CassandraCluster;
let receiver: OtlpReceiver;
let kask: KaskProcess;

beforeAll(async () => {
  cluster = await CassandraCluster.start({ datacenters: { eqiad: 2 } });
  await cluster.createSessionTables('kask');
  await cluster.execute(
    "ALTER KEYSPACE kask WITH replication = {'class': 'NetworkTopologyStrategy', 'eqiad': 1}",
  );
  receiver = await OtlpReceiver.start();
  kask = await KaskProcess.start({
    cassandra: { hosts: cluster.contactPoints, keyspace: 'kask', local_dc: 'eqiad' },
    tracing: { endpoint: receiver.endpoint },
  });
});
afterAll(async () => {
  await kask?.stop();
  await Promise.all([receiver?.stop(), cluster?.stop()]);
});

it('sends each read to the replica of its key, if the datacenter has more nodes than replicas', async () => {
  const keys = Array.from({ length: 24 }, (_, n) => `wiki:MWSession:${n}`);
  const replicas = await withClient(cluster.contactPoints[0]!, { authentication: false }, (client) =>
    Promise.resolve(keys.map((key) => client.getReplicas('kask', Buffer.from(key))[0]?.address)),
  );
  // The other node answers while a replica is not connected yet, or is slow.
  await eventually(async () => expect(await Promise.all(keys.map(coordinatorOf))).toEqual(replicas), 60_000);
});

/** Reads a session, and returns the address of the node that answered. */
async function coordinatorOf(key: string): Promise<string> {
  const trace = randomBytes(16).toString('hex');
  await request(kask.origin).get(kask.path(key)).set('traceparent', `00-${trace}-00f067aa0ba902b7-01`);
  const span = (await receiver.trace(trace, 2)).find(({ name }) => name.startsWith('SELECT'));
  return `${span?.attributes['server.address']}:${span?.attributes['server.port']}`;
}
