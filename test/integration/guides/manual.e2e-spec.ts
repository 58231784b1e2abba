import { statSync } from 'node:fs';
import { blocksOf, MANUAL_PAGES, printed } from '../../harness/guides/manual-blocks.js';
import { GuideMachine, SERVICE_UID } from '../../harness/guides/guide-machine.js';

const BOOT_MS = 300_000;

describe('the operations manual', () => {
  let machine: GuideMachine;
  beforeAll(async () => (machine = await GuideMachine.open()), BOOT_MS);
  afterAll(() => machine.close());

  describe.each(MANUAL_PAGES)('%s', (page) => {
    const run = blocksOf(page).filter(({ isRun }) => isRun);
    if (run.length === 0) return;
    it.each(run)('$place works and prints the documented output', async ({ script, output }) => {
      const { status, output: found } = await machine.run(script);
      if (status !== 0) throw new Error(`${status}: ${found}\n${machine.log}`);
      if (output !== undefined) expect(found.trimEnd()).toMatch(printed(machine.here(output)));
    });
  });

  it('leaves the TLS key to the user of the service alone', () => {
    const { uid, mode } = statSync(machine.here('/etc/kask/tls.key'));
    expect({ uid, mode: mode & 0o777 }).toEqual({ uid: SERVICE_UID, mode: 0o600 });
  });
});
