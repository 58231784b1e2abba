import { eqiad, flood, FLOOD_AT, RECOVERY_CASES } from './cases.js';
import { Kask } from './kask.js';
import { PlainClient } from './plain-client.js';
import { RECOVERY_MS, type Served } from './recovery.js';
import { countIsolations, simulate, type SimulationResult } from './simulation.js';

type Name = keyof typeof RECOVERY_CASES;

/** The pace at which all processes together complete 100,000 pending deletes in 15 minutes. */
const REPEATS_PER_SECOND = 111;
/** The time for gossip and the drivers to notice that the nodes have returned. */
const RETURN_MS = 3_000;
/**
 * How many times as long as with the plain client a delete may take to apply. Kask needs longer, because
 * reads and writes keep their share meanwhile.
 */
const LOGOUT_FACTOR = 2;
/** The real time that a test may take. A service that has collapsed is slow to simulate. */
const TIMEOUT_MS = 300_000;
const FLOODS = ['final-deletes', 'expired-cookies', 'wiki-users', 'crawlers'] as const;

const kask = {} as Record<Name, SimulationResult>;
const plain = {} as Record<Name, SimulationResult>;
const share = ({ sent, served }: Served['views']) => served / sent;

beforeAll(async () => {
  for (const name of [...FLOODS, 'datacenter-returns'] as const) {
    kask[name] = await simulate(RECOVERY_CASES[name], Kask);
    // The plain client needs minutes to recover from the crawlers, so it sets no useful bound there.
    if (name !== 'crawlers') plain[name] = await simulate(RECOVERY_CASES[name], PlainClient);
  }
}, TIMEOUT_MS);

describe.each(['final-deletes', 'expired-cookies', 'wiki-users', 'datacenter-returns'] as const)(
  '%s',
  (name) => {
    it('recovers within ten seconds, or as soon as the plain client', () => {
      expect(kask[name].recoveryMs).toBeLessThanOrEqual(Math.max(RECOVERY_MS, plain[name].recoveryMs));
    });

    it('drops no delete, and returns to normal', () => {
      expect(kask[name].violations).toEqual([]);
    });
  },
);

it.each(['expired-cookies', 'wiki-users'] as const)(
  'applies deletes locally within twice the time of the plain client: %s',
  (name) => {
    for (const percentile of ['p50', 'p99'] as const)
      expect(kask[name].deletes.localMs[percentile]).toBeLessThan(
        LOGOUT_FACTOR * plain[name].deletes.localMs[percentile],
      );
  },
);

// This p99 varies by a tenth between seeds, which is more than its distance from the limit.
it(
  'applies final deletes locally within twice the time of the plain client, over five seeds',
  async () => {
    const runs = { kask: [kask['final-deletes']], plain: [plain['final-deletes']] };
    for (const seed of [2, 3, 4, 5]) {
      const schedule = { ...RECOVERY_CASES['final-deletes'], seed };
      runs.kask.push(await simulate(schedule, Kask));
      runs.plain.push(await simulate(schedule, PlainClient));
    }
    for (const percentile of ['p50', 'p99'] as const) {
      const sum = (results: SimulationResult[]) =>
        results.reduce((total, { deletes }) => total + deletes.localMs[percentile], 0);
      expect(sum(runs.kask)).toBeLessThan(LOGOUT_FACTOR * sum(runs.plain));
    }
  },
  TIMEOUT_MS,
);

it('sends at most 1.5 statements for each final delete in an overload', () => {
  const { statements, received } = kask['final-deletes'].deletes;
  expect(statements / received).toBeLessThanOrEqual(1.5);
});

it.each(FLOODS)('does not report `isolated` for an overload alone: %s', (name) => {
  expect(countIsolations(kask[name])).toBe(0);
});

it(
  'reports `isolated` in every process if the link is cut during an overload',
  async () => {
    const lasts = 40;
    const schedule = flood('reads', { times: 1.5, lasts });
    const faults = [...schedule.faults, eqiad('link cut', [FLOOD_AT + 5, lasts - 5])];
    const result = await simulate({ ...schedule, faults }, Kask);
    const timeLine = result.timeLine.filter(
      ({ at, text }) =>
        text.startsWith('eqiad') && at > (FLOOD_AT + 5) * 1_000 && at < (FLOOD_AT + lasts) * 1_000,
    );
    expect(countIsolations({ ...result, timeLine })).toBe(schedule.processes);
  },
  TIMEOUT_MS,
);

describe('when a datacenter returns', () => {
  it('fails no request in the healthy one', () => {
    expect(kask['datacenter-returns'].failed).toBe(0);
  });

  it(`completes at least ${REPEATS_PER_SECOND} pending deletes a second`, () => {
    const { received, backlogMs } = kask['datacenter-returns'].deletes;
    expect(backlogMs).toBeLessThan(RETURN_MS + (1_000 * received) / REPEATS_PER_SECOND);
  });
});

describe('in a tenfold flood of crawlers', () => {
  it.each(['views', 'edits'] as const)('serves 99 percent of the %s', (kind) => {
    expect(share(kask.crawlers.served[kind])).toBeGreaterThanOrEqual(0.99);
  });

  it('keeps a share for writes', () => {
    // At ten times the capacity, this is a tenth of the capacity.
    expect(share(kask.crawlers.served.writes)).toBeGreaterThan(0.01);
  });

  it('recovers within ten seconds, and breaks no other rule', () => {
    expect(kask.crawlers.recoveryMs).toBeLessThanOrEqual(RECOVERY_MS);
    expect(kask.crawlers.violations).toEqual([]);
  });
});
