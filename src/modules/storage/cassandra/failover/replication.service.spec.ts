import {
  addRemoteNode,
  app,
  cassandra,
  node,
  start,
  startWithRemote,
  useRealDriver,
} from '../../../../../test/harness/cassandra/real-driver.js';
import { controlTimers } from '../../../../../test/harness/jest/timers.js';
import { eventually } from '../../../../../test/harness/poll.js';
import { KEYSPACES_MS, ReplicationService } from './replication.service.js';

useRealDriver();

describe('a remote datacenter', () => {
  beforeEach(addRemoteNode);

  it.each([
    [true, ['codfw']],
    [false, []],
  ])('with remote_fallback: %s, the candidates are %j', async (remote_fallback, expected) => {
    await start({ remote_fallback });
    expect(app.get(ReplicationService).remoteDatacenters()).toEqual(expected);
  });

  describe('whose replication changes', () => {
    // The timeouts of the driver stay real, so that its connections stay open.
    controlTimers(['setTimeout', 'clearTimeout']);

    it('is a candidate, and its nodes count, only while it has replicas', async () => {
      const expectCandidates = (names: string[]) =>
        eventually(() => {
          expect(app.get(ReplicationService).remoteDatacenters()).toEqual(names);
          expect(cassandra.nodes().map(({ datacenter }) => datacenter)).toEqual(['eqiad', ...names]);
        }, 20_000);
      const localOnly = { class: 'org.apache.cassandra.locator.NetworkTopologyStrategy', eqiad: '3' };
      node.replication = localOnly;
      await startWithRemote();
      await expectCandidates([]);
      for (const [replication, names] of [
        [{ ...localOnly, codfw: '3' }, ['codfw']],
        [{ ...localOnly, codfw: '0' }, []],
        [{ class: 'org.apache.cassandra.locator.SimpleStrategy' }, ['codfw']],
      ] as const) {
        node.replication = replication;
        jest.advanceTimersByTime(KEYSPACES_MS);
        await expectCandidates([...names]);
      }
    });
  });
});
