import { StorageError } from '../../storage-error.js';
import { DatacenterDownError } from '../cassandra-errors.js';
import { DatacenterFallback } from './datacenter-fallback.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const TIMEOUT_MS = 2_450;
const LATE = new StorageError('timeout', 'late');

let down: Set<string>;
/** Datacenters whose probes time out. */
let slow: Set<string>;
/** By datacenter, how long a statement takes. From TIMEOUT_MS on, it times out. */
let delaysMs: Record<string, number>;
let remotes: string[];
/** The datacenters that got a read as a probe. */
let probed: string[];
let isParted: boolean;
let remoteNodes: number;
let lastAnswerAt: number;
let lastLatencyMs: number;
let ping: jest.Mock;
/** The datacenters that got the statements of `execute`. */
let asked: string[];
let changes: string[];
let lastReason: string;
let fallback: DatacenterFallback;

async function executeIn(datacenter: string): Promise<string> {
  if (down.has(datacenter)) throw new DatacenterDownError(`${datacenter} is down`, new Error());
  const delayMs = delaysMs[datacenter] ?? 0;
  if (delayMs > 0) await new Promise((resolve) => setTimeout(resolve, delayMs));
  if (delayMs >= TIMEOUT_MS) throw LATE;
  return datacenter;
}

const probe = (datacenter: string) => (slow.has(datacenter) ? Promise.reject(LATE) : executeIn(datacenter));
const execute = (): Promise<string> =>
  fallback.execute((datacenter) => {
    asked.push(datacenter);
    return executeIn(datacenter);
  });
const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);

async function localOutage(ms: number): Promise<void> {
  down.add('eqiad');
  expect(await execute()).toBe('codfw');
  await pass(ms);
  down.delete('eqiad');
}

beforeEach(() => {
  jest.useFakeTimers();
  down = new Set();
  slow = new Set();
  delaysMs = {};
  remotes = ['codfw', 'ulsfo'];
  probed = [];
  isParted = false;
  remoteNodes = 3;
  lastAnswerAt = -Infinity;
  lastLatencyMs = 500;
  ping = jest.fn();
  asked = [];
  changes = [];
  lastReason = '';
  fallback = new DatacenterFallback({
    local: () => 'eqiad',
    remotes: () => remotes,
    probe: (datacenter) => {
      probed.push(datacenter);
      return probe(datacenter);
    },
    probeReplication: (datacenter) =>
      isParted ? Promise.reject(LATE) : Promise.all([probe(datacenter), probe('eqiad')]),
    countNodes: () => remoteNodes,
    lastLocalAnswerAt: () => lastAnswerAt,
    lastLocalLatencyMs: () => lastLatencyMs,
    pingLocalNodes: ping,
    onChange: (datacenter, reason) => {
      changes.push(datacenter);
      lastReason = reason;
    },
  });
});
afterEach(() => jest.restoreAllMocks().useRealTimers());

it.each([
  [5_000, MINUTE_MS],
  [10 * MINUTE_MS, 10 * MINUTE_MS],
  [4 * HOUR_MS, 3 * HOUR_MS],
])(
  'after an outage of %i ms, returns when the local datacenter has answered for %i ms',
  async (outageMs, awayMs) => {
    await localOutage(outageMs);
    await pass(awayMs - 1_000);
    expect(await execute()).toBe('codfw');
    await pass(1_000);
    expect([await execute(), changes]).toEqual(['eqiad', ['codfw', 'eqiad']]);
  },
);

it('adds a second outage before the return to the rest of the first', async () => {
  await localOutage(2 * MINUTE_MS);
  await pass(MINUTE_MS);
  await localOutage(MINUTE_MS);
  await pass(2 * MINUTE_MS - 1_000);
  expect(await execute()).toBe('codfw');
});

it('returns although a probe times out now and then', async () => {
  await localOutage(10 * MINUTE_MS);
  for (let i = 0; i < 7; i++) {
    slow.add('eqiad');
    await pass(1_000);
    slow.clear();
    await pass(99_000);
  }
  expect(await execute()).toBe('eqiad');
});

it('does not count an earlier outage after the return', async () => {
  await localOutage(10 * MINUTE_MS);
  await pass(10 * MINUTE_MS);
  await localOutage(1_000);
  await pass(MINUTE_MS);
  expect(await execute()).toBe('eqiad');
});

it('uses the local datacenter during a short failure of the remote ones, and stays away', async () => {
  await localOutage(10 * MINUTE_MS);
  down = new Set(['codfw', 'ulsfo']);
  await pass(4_000);
  expect(await execute()).toBe('eqiad');
  down.clear();
  await pass(10_000);
  expect(await execute()).toBe('codfw');
});

it('returns if the remote datacenter is down for five seconds, and stays when it is back', async () => {
  await localOutage(10 * MINUTE_MS);
  down.add('codfw');
  await pass(5_000);
  down.clear();
  expect(await execute()).toBe('eqiad');
});

it('stays away while the remote datacenter is overloaded for less than a minute', async () => {
  await localOutage(10 * MINUTE_MS);
  slow.add('codfw');
  await pass(MINUTE_MS - 1_000);
  slow.clear();
  await pass(MINUTE_MS);
  expect(changes).toEqual(['codfw']);
});

it('returns if the remote datacenter fails in any way for a minute', async () => {
  await localOutage(10 * MINUTE_MS);
  slow.add('codfw');
  await pass(MINUTE_MS);
  expect(changes).toEqual(['codfw', 'eqiad']);
});

it('keeps to one remote datacenter, so that a client reads what it has written', async () => {
  down = new Set(['eqiad', 'codfw']);
  expect(await execute()).toBe('ulsfo');
  down.delete('codfw');
  expect(await execute()).toBe('ulsfo');
});

it('changes once for many requests, and does not return because an early one ends late', async () => {
  const early = fallback.execute(
    (datacenter) => new Promise((resolve) => setTimeout(resolve, 500, datacenter)),
  );
  down.add('eqiad');
  await Promise.all([execute(), execute()]);
  await pass(500);
  expect([await early, changes]).toEqual(['eqiad', ['codfw']]);
});

it('rejects with the local error if all datacenters are down, and changes nothing', async () => {
  down = new Set(['eqiad', 'codfw', 'ulsfo']);
  await expect(execute()).rejects.toThrow('eqiad is down');
  expect(changes).toEqual([]);
});

it('rejects with the timeout of a remote datacenter, where a write may have been applied', async () => {
  down.add('eqiad');
  const result = fallback.execute((datacenter) =>
    down.has(datacenter) ? executeIn(datacenter) : Promise.reject(LATE),
  );
  await expect(result).rejects.toBe(LATE);
});

it('leaves no timer behind', async () => {
  await localOutage(MINUTE_MS);
  await pass(MINUTE_MS);
  await execute();
  fallback.close();
  expect(jest.getTimerCount()).toBe(0);
});

it('does not return to a local datacenter that is still down', async () => {
  await localOutage(MINUTE_MS);
  down = new Set(['eqiad', 'codfw']);
  await pass(2 * MINUTE_MS);
  expect(changes).toEqual(['codfw']);
});

it('counts the minute anew after a failed probe', async () => {
  await localOutage(1_000);
  await pass(50_000);
  await localOutage(1_000);
  await pass(MINUTE_MS - 1_000);
  expect(changes).toEqual(['codfw']);
});

it('asks each datacenter once', async () => {
  await localOutage(0);
  down = new Set(['eqiad', 'codfw', 'ulsfo']);
  asked = [];
  await expect(execute()).rejects.toThrow('codfw is down');
  expect(asked).toEqual(['codfw', 'ulsfo', 'eqiad']);
});

it('asks no other datacenter after a timeout', async () => {
  slow.add('eqiad');
  await expect(fallback.execute(probe)).rejects.toBe(LATE);
});

it('remembers the local outage when it changes to another remote datacenter', async () => {
  await localOutage(2 * MINUTE_MS);
  down.add('codfw');
  await execute();
  await pass(2 * MINUTE_MS - 1_000);
  expect(changes).toEqual(['codfw', 'ulsfo']);
});

it('counts anew in a second fallback, and reports why each one ends', async () => {
  await localOutage(2 * MINUTE_MS);
  down.add('codfw');
  await pass(5_000);
  expect(lastReason).toBe('codfw fails');
  down.clear();
  await localOutage(0);
  down.add('codfw');
  await pass(4_000);
  down.clear();
  await pass(MINUTE_MS - 4_000);
  expect(lastReason).toBe('its nodes have had time for their hints');
});

it('returns once if several probes are in flight', async () => {
  await localOutage(0);
  delaysMs.eqiad = 2_200;
  await pass(2 * MINUTE_MS);
  expect(changes).toEqual(['codfw', 'eqiad']);
});

it('probes each datacenter once a second during a fallback', async () => {
  await localOutage(1_000);
  expect(probed.sort()).toEqual(['codfw', 'eqiad', 'ulsfo']);
});

it('returns from a datacenter that has left the cluster', async () => {
  await localOutage(10 * MINUTE_MS);
  remotes = [];
  down.add('codfw');
  await pass(5_000);
  expect(changes).toEqual(['codfw', 'eqiad']);
});

describe('the local nodes may be behind', () => {
  async function expectDoubtFor(ms: number): Promise<void> {
    await pass(ms - 1_000);
    expect(fallback).toMatchObject({ mayBeBehind: true, isReplicating: true });
    await pass(1_000);
    expect(fallback.mayBeBehind).toBe(false);
  }

  it('in the first minute, also before the first probe', async () => {
    expect(fallback).toMatchObject({ mayBeBehind: true, isReplicating: true });
    await expectDoubtFor(MINUTE_MS);
  });

  it('for a minute after a fallback', async () => {
    await localOutage(MINUTE_MS);
    await pass(MINUTE_MS);
    await expectDoubtFor(MINUTE_MS);
  });

  it('after a cut, for as long as it has lasted', async () => {
    await pass(MINUTE_MS);
    isParted = true;
    await pass(10 * MINUTE_MS);
    isParted = false;
    await expectDoubtFor(10 * MINUTE_MS);
  });
});

describe('replication counts as failing', () => {
  it('from the third failed probe until the next success', async () => {
    const states = [];
    for (isParted of [true, true, true, false]) {
      await pass(1_000);
      states.push(fallback.isReplicating);
    }
    expect(states).toEqual([true, true, false, true]);
  });

  it('during a fallback', async () => {
    await localOutage(0);
    expect(fallback.isReplicating).toBe(false);
  });

  it('without a remote datacenter', () => {
    remotes = [];
    expect(fallback.isReplicating).toBe(false);
  });
});

describe('silent local nodes', () => {
  /** Resolves with the datacenter that answers a statement while the local nodes pause for two seconds. */
  async function executeInPause(): Promise<string> {
    delaysMs.eqiad = 2_000;
    const result = execute();
    await pass(2_000);
    delaysMs.eqiad = 0;
    return result;
  }

  it('start no fallback in the first minute of a process', async () => {
    await pass(MINUTE_MS - 2_000);
    expect(await executeInPause()).toBe('eqiad');
  });

  it('lose their waiting statements to a fallback that starts for another reason', async () => {
    await pass(1_000);
    delaysMs.eqiad = 2_000;
    const waiting = execute();
    await localOutage(2_000);
    expect(await waiting).toBe('codfw');
  });

  it('get no ping while no remote datacenter is known', async () => {
    await executeInPause();
    expect(ping).not.toHaveBeenCalled();
  });

  describe('after that minute', () => {
    beforeEach(() => pass(MINUTE_MS));

    it('start a fallback after a second, which also takes the statements that have waited less', async () => {
      delaysMs.eqiad = TIMEOUT_MS;
      const first = execute();
      await pass(999);
      const second = execute();
      expect(asked).toEqual(['eqiad', 'eqiad']);
      await pass(5);
      expect([await first, await second, changes]).toEqual(['codfw', 'codfw', ['codfw']]);
    });

    it('count from their last answer to any statement', async () => {
      delaysMs.eqiad = TIMEOUT_MS;
      void execute();
      await pass(300);
      lastAnswerAt = performance.now();
      await pass(999);
      expect(changes).toEqual([]);
      await pass(5);
      expect(changes).toEqual(['codfw']);
    });

    it('start no fallback if they still answer first', async () => {
      delaysMs.codfw = 1_500;
      expect(await executeInPause()).toBe('eqiad');
      await pass(1_000);
      expect([asked, changes]).toEqual([['eqiad', 'codfw'], []]);
    });

    it('can still answer after a remote error', async () => {
      delaysMs.eqiad = 2_000;
      const result = fallback.execute((each) => (each === 'eqiad' ? executeIn(each) : Promise.reject(LATE)));
      await pass(2_000);
      expect([await result, changes]).toEqual(['eqiad', []]);
    });

    it('are not silent while they answer other statements, as in an overload', async () => {
      setInterval(() => (lastAnswerAt = performance.now()), 900);
      await executeInPause();
      expect(asked).toEqual(['eqiad']);
    });

    it('are not silent, and get no ping, if their last answer was late, as in an overload by many processes', async () => {
      lastLatencyMs = 501;
      await executeInPause();
      expect([asked, ping.mock.calls]).toEqual([['eqiad'], []]);
    });

    it('are not silent if one answers a ping, as when a single node hangs', async () => {
      ping.mockImplementation(() => setTimeout(() => (lastAnswerAt = performance.now()), 5));
      await executeInPause();
      expect(asked).toEqual(['eqiad']);
    });

    it('are not silent if their answer is read just after the timer, as after a pause of the process', async () => {
      // Node.js reads the sockets between the timers and the immediates.
      const immediate = setImmediate;
      jest.spyOn(globalThis, 'setImmediate').mockImplementationOnce((callback) => {
        lastAnswerAt = performance.now();
        return immediate(callback);
      });
      await executeInPause();
      expect(asked).toEqual(['eqiad']);
    });

    it('do not send a statement elsewhere whose own answer is read just after the timer', async () => {
      const immediate = jest.spyOn(globalThis, 'setImmediate').mockImplementation();
      await executeInPause();
      immediate.mock.calls[0]![0]();
      expect(asked).toEqual(['eqiad']);
    });

    it('start a fallback if they answer only the first ping', async () => {
      ping.mockImplementationOnce(() => (lastAnswerAt = performance.now()));
      expect(await executeInPause()).toBe('codfw');
    });

    it('do not count against the remote datacenters', async () => {
      delaysMs.eqiad = TIMEOUT_MS;
      await Promise.all([execute(), pass(5_000)]);
      expect(fallback.caughtUpRemotes()).toEqual(['codfw', 'ulsfo']);
    });

    it('can still answer if the remote datacenters have just gone down', async () => {
      await pass(100);
      setTimeout(() => (down = new Set(['codfw', 'ulsfo'])), 950);
      expect(await executeInPause()).toBe('eqiad');
    });

    it('send each statement to the remote datacenter once', async () => {
      delaysMs.codfw = 30;
      delaysMs.eqiad = 2_000;
      await Promise.all([execute(), executeInPause()]);
      expect(asked).toEqual(['eqiad', 'eqiad', 'codfw', 'codfw']);
    });

    it('get one ping for many statements', async () => {
      delaysMs.eqiad = 2_000;
      await Promise.all([execute(), execute(), executeInPause()]);
      expect(ping).toHaveBeenCalledTimes(1);
    });

    it('start another fallback right after the return from one', async () => {
      delaysMs.eqiad = TIMEOUT_MS;
      await Promise.all([execute(), pass(2 * MINUTE_MS)]);
      delaysMs.eqiad = 0;
      while (fallback.remote) await pass(1_000);
      expect(await executeInPause()).toBe('codfw');
    });

    it('lead past a remote datacenter that is catching up', async () => {
      down.add('codfw');
      await pass(1_000);
      down.clear();
      expect(await executeInPause()).toBe('ulsfo');
    });

    describe.each<[string, (isOut: boolean) => unknown]>([
      ['are down', (isOut) => (down = new Set(isOut ? ['codfw', 'ulsfo'] : []))],
      ['time out', (isOut) => (slow = new Set(isOut ? ['codfw', 'ulsfo'] : []))],
      ['are cut off from the local nodes', (isOut) => (isParted = isOut)],
    ])('if the remote datacenters %s', (_, setOutage) => {
      it.each([
        [5_000, MINUTE_MS],
        [10 * MINUTE_MS, 10 * MINUTE_MS],
      ])('for %i ms, start no fallback for %i ms', async (outageMs, catchUpMs) => {
        setOutage(true);
        await pass(outageMs);
        setOutage(false);
        await pass(catchUpMs - 2_000);
        expect(await executeInPause()).toBe('eqiad');
        await pass(2_000);
        expect(await executeInPause()).toBe('codfw');
      });
    });

    it('start no fallback for a minute after a remote node is lost', async () => {
      remoteNodes--;
      expect(fallback.caughtUpRemotes()).toEqual([]);
      await pass(MINUTE_MS - 1_000);
      expect(await executeInPause()).toBe('eqiad');
      await pass(2_000);
      expect(await executeInPause()).toBe('codfw');
    });
  });
});
