import { blocksOf, installationBlocks, MANUAL_PAGES } from '../../harness/guides/manual-blocks.js';
import { GuideMachine, SERVICE_USER } from '../../harness/guides/guide-machine.js';
import { eventually } from '../../harness/poll.js';

const BOOT_MS = 300_000;

describe('the operations manual', () => {
  let machine: GuideMachine;
  beforeAll(async () => (machine = await GuideMachine.open()), BOOT_MS);
  afterAll(() => machine.close());

  const installation = installationBlocks();
  const upgrade = blocksOf('operations.md').filter(({ heading }) => heading === 'Upgrade with systemd');
  const others = [...MANUAL_PAGES.flatMap(blocksOf), ...upgrade].filter(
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

  it.each(others)('$place works, and leaves files with which the service can start', async (block) => {
    await machine.follow(block);
    await machine.run('runuser -u kask -- kask --check-config');
  });

  it('leaves the secrets to the user of the service alone', async () => {
    const owners = "stat -c '%U %a' /etc/kask/{tls.key,keys,log-secret,cassandra-password} | sort -u";
    expect(await machine.run(owners)).toBe(`${SERVICE_USER} 600\n`);
    expect(await machine.run('stat -c %U "/proc/$(cat pid)"')).toBe(`${SERVICE_USER}\n`);
  });

  it.each([
    ['only root can read', 'install -m 600 /etc/kask/cassandra-password'],
    ['Cassandra refuses', 'install -o kask -m 600 /etc/kask/log-secret'],
  ])('does not switch a server to a password that %s', async (_, install) => {
    const state = () => machine.run('cat pid; ls -i /etc/kask/{cassandra-password,config.yaml}');
    const before = await state();
    await machine.run(`${install} /etc/kask/cassandra-password.new`);
    await machine.paste(blocksOf('security.md').find(({ script }) => script.includes('systemctl restart'))!);
    expect(await state()).toBe(before);
  });
});
