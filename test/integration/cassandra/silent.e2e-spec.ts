import { setTimeout as sleep } from 'node:timers/promises';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { CqlProxy } from '../../harness/cassandra/cql-proxy.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';
import { metric, requestCounts, untilInFlight } from '../../harness/monitoring/metrics.js';
import { untilReady } from '../../harness/service/readiness.js';

/** Longer than any test. */
const NEVER_MS = 600_000;

describe('a Cassandra node that stops answering', () => {
  let keyspace: TestKeyspace;
  let proxy: CqlProxy;
  let kask: KaskProcess;
  beforeEach(async () => {
    const { hosts, port, datacenter } = sharedCassandra();
    keyspace = await uniqueKeyspace();
    proxy = await CqlProxy.start(hosts[0] as string, port);
    const node = { hosts: ['127.0.0.1'], port: proxy.port, local_dc: datacenter, keyspace: keyspace.name };
    kask = await KaskProcess.start({
      cassandra: { ...node, query_timeout_ms: 3_000 },
      shutdown_timeout_ms: 10_000,
    });
    await untilReady(kask);
    proxy.delayMs = NEVER_MS;
  });
  afterEach(async () => {
    await kask.kill();
    await proxy.stop();
    await keyspace.drop();
  });

  it('does not delay a shutdown after its requests have timed out', async () => {
    const answer = fetch(kask.url('key'));
    while ((await metric(kask, 'kask_cassandra_requests_in_flight')) === 0) await sleep(20);
    await untilInFlight(kask, 1);
    expect(await kask.stop()).toBe(0);
    expect((await answer).status).toBe(504);
    expect(kask.logs().map(({ msg }) => msg)).not.toContainEqual(
      expect.stringContaining('shutdown timed out'),
    );
  });

  it('causes the status 499 in metrics and log when clients give up', async () => {
    const leaving = new AbortController();
    const asked = [1, 2, 3].map((i) =>
      fetch(kask.url(`key${i}`), { signal: leaving.signal }).catch(() => 'gave up'),
    );
    await untilInFlight(kask, 3);
    leaving.abort();
    expect(await Promise.all(asked)).toEqual(['gave up', 'gave up', 'gave up']);
    while ((await requestCounts(kask))['GET 499'] !== 3) await sleep(20);
    await eventually(
      () => expect(kask.logs().filter(({ status }) => status === 499)).toHaveLength(3),
      10_000,
    );
  });
});
