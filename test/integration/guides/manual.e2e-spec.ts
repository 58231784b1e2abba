import { statSync } from 'node:fs';
import { blocksOf, installationBlocks, MANUAL_PAGES } from '../../harness/guides/manual-blocks.js';
import { GuideMachine, SERVICE_UID } from '../../harness/guides/guide-machine.js';
import { eventually } from '../../harness/poll.js';

const BOOT_MS = 300_000;

describe('the operations manual', () => {
  let machine: GuideMachine;
  beforeAll(async () => (machine = await GuideMachine.open()), BOOT_MS);
  afterAll(() => machine.close());

  const installation = installationBlocks();
  const others = MANUAL_PAGES.flatMap(blocksOf).filter(
    ({ isRun, place }) => isRun && !installation.some((each) => each.place === place),
  );
  it.each(installation)('$place works and prints the documented output', (block) => machine.follow(block));

  it('leaves no default password after the installation', async () => {
    // The first attempt can find the role in the cache of the node.
    await eventually(() =>
      expect(machine.cluster.execute('SELECT * FROM sessions.values')).rejects.toThrow(
        'cassandra is not permitted to log in',
      ),
    );
    const roles = await machine.run("cqlsh -u admin cassandra1.example.org -e 'LIST ROLES'");
    expect(roles.match(/\w+(?= \| +True \| +\w+ \| +\{)/g)).toEqual(['admin']);
  });

  it.each(others)('$place works and prints the documented output', (block) => machine.follow(block));

  it('leaves the TLS key to the user of the service alone', () => {
    const { uid, mode } = statSync(machine.here('/etc/kask/tls.key'));
    expect({ uid, mode: mode & 0o777 }).toEqual({ uid: SERVICE_UID, mode: 0o600 });
  });
});
