import { CASES, codfw, eqiad, testbed } from './cases.js';
import { CAPACITY, type Fault } from './faults.js';
import { Kask } from './kask.js';
import { PlainClient } from './plain-client.js';
import { type Schedule, generateSchedule } from './schedule.js';
import { simulate, wrongAnswers } from './simulation.js';
import { light, run } from './spec-helpers.js';

const TWO = { nodes: [1, 2] };

describe('Kask', () => {
  it.each([1, 2, 3, 4])('breaks no rule with seed %i', (seed) => run(generateSchedule(seed)));

  it.each<[string, Schedule]>([
    ['two local nodes are frozen', light(CASES['two-frozen'].faults)],
    ['a pause is followed by a cut', light(CASES['pause-then-cut'].faults)],
    ['two local nodes go dark soon after a cut', light(CASES['cut-then-local-dark'].faults)],
    ['the link is cut during a fallback', light([eqiad('nodes dark', [5, 20]), eqiad('link cut', [42, 20])])],
    [
      'two remote nodes go dark during a fallback',
      light([eqiad('nodes dark', [5, 20]), codfw('nodes dark', [42, 20], TWO)]),
    ],
    [
      'all local nodes are killed for three minutes',
      light([eqiad('nodes killed', [5, 180])], { perSecond: [2, 0] }),
    ],
    [
      'only a third datacenter is left',
      light([codfw('power lost', [5, 30]), eqiad('nodes killed', [20, 5])], {
        datacenters: ['eqiad', 'codfw', 'esams'],
        perSecond: [4, 0, 0],
      }),
    ],
  ])('fails no request if %s', async (_, schedule) => {
    expect(await run(schedule)).toMatchObject({ failed: 0 });
  });

  it.each<[string, readonly Fault[]]>([
    ['a loss of power', [eqiad('power lost', [5, 30])]],
    ['a cut', [eqiad('link cut', [5, 30]), eqiad('users sent elsewhere', [4, 35])]],
    ['a fallback', [eqiad('nodes killed', [5, 30])]],
  ])('gives no wrong answer after %s, although the hints are late', async (_, faults) => {
    const schedule = testbed([...faults, eqiad('hints late', [5, 110])], { perSecond: [8, 0], sessions: 60 });
    expect(wrongAnswers(await simulate(schedule, PlainClient))).toBeGreaterThan(10);
    expect(await run(schedule)).toMatchObject({ wrong: 0 });
  });

  it('confirms reads after a cut of only four seconds', async () => {
    const { timeLine } = await run(testbed([eqiad('link cut for nodes', [20, 4])], { perSecond: [10, 0] }));
    expect(timeLine.filter(({ text }) => /^eqiad.*confirming/.test(text))).toHaveLength(1);
  });

  it('fails requests for less than 35 s if the local nodes go dark before the other datacenter has caught up', async () => {
    const faults = [
      codfw('nodes killed', [5, 60]),
      codfw('hints late', [5, 180]),
      eqiad('nodes dark', [75, 90]),
    ];
    const { failed, fallbacks } = await run(light(faults));
    const seconds = failed / light(faults).perSecond[0]!;
    expect(seconds).toBeGreaterThan(5);
    expect(seconds).toBeLessThan(35);
    expect(fallbacks).toBe(1);
  });

  it('rejects no request in a cut after timeouts have lowered the concurrency limit', async () => {
    await run(
      testbed([
        eqiad('link cut for nodes', [4, 6]),
        eqiad('nodes dark', [8, 22]),
        eqiad('link cut', [36, 4]),
      ]),
    );
  });

  it('does not fill a lowered concurrency limit with second reads over a slow link', async () => {
    await run(testbed([eqiad('link slow', [4, 30]), eqiad('process without network', [8, 14])]));
  });

  it('ends a fallback over a slow link as soon as the local nodes answer', async () => {
    const faults = [
      eqiad('link cut for nodes', [4, 6]),
      eqiad('link slow', [6, 50]),
      eqiad('nodes dark', [8, 30]),
    ];
    await run(testbed(faults, { perSecond: [12, 0] }));
  });

  it('fails no logout in a fallback over a slow link', async () => {
    const faults = [
      eqiad('many logouts', [10, 40], { load: 5 / CAPACITY }),
      eqiad('nodes killed', [15, 35]),
      codfw('link slow', [22, 28]),
    ];
    expect(await run(light(faults))).toMatchObject({ failed: 0, failedLogouts: 0 });
  });

  it('completes a deferred final delete that a plain delete follows while a datacenter is down', async () => {
    const faults = [codfw('nodes killed', [4, 12]), eqiad('flood', [6, 4], { traffic: 'final deletes' })];
    const { failedLogouts } = await run(light(faults, { deletesTwice: true, maxAftermathSeconds: 120 }));
    expect(failedLogouts).toBeGreaterThan(0);
  });

  it.each([
    ['the other datacenter', codfw],
    ['its own nodes', eqiad],
  ])(
    'applies logouts in %s within 30 s of their return, without hints or their processes',
    async (_, place) => {
      const faults = [
        place('nodes killed', [5, 45]),
        eqiad('many logouts', [10, 20]),
        eqiad('all processes killed', [35, 5]),
      ];
      const schedule = light(faults, { processes: 3, hintsPerSecond: 0, maxAftermathSeconds: 30 });
      const { deletes } = await simulate(schedule, Kask);
      expect(deletes.received).toBeGreaterThan(300);
      expect(deletes.dropped).toBe(0);
    },
  );

  it('slows no more than 100 reads of each process in a deployment', async () => {
    const { slow, failed } = await run(testbed([eqiad('deployment', [12, 0])]));
    expect(failed).toBe(0);
    expect(slow).toBeLessThanOrEqual(2 * 100);
  });

  it('sustains 80 % of the capacity while it is catching up', async () => {
    const faults = [eqiad('link cut', [12, 5]), eqiad('surge', [20, 15], { load: 0.74 })];
    expect(await run(testbed(faults, { processes: 2 }))).toMatchObject({ failed: 0 });
  });
});

describe('the simulation', () => {
  it.each([
    ['one-frozen', 'failed', 18],
    ['two-frozen', 'failed', 678],
    ['unavailable-coordinator', 'failed', 154],
    ['behind-after-cut', 'outdated', 291],
  ] as const)(
    'predicts for %s, within a factor of two, the %s requests of the Go service',
    async (name, count, real) => {
      const predicted = (await simulate(CASES[name], PlainClient))[count];
      expect(Math.abs(Math.log2(predicted / real))).toBeLessThan(1);
    },
  );

  it('times the recovery from the end of a flood, although the nodes stay overloaded', async () => {
    const schedule = light([eqiad('flood', [5, 3], { traffic: 'reads', load: 5 })]);
    const { recoveryMs, violations } = await simulate(schedule, PlainClient);
    expect(recoveryMs).toBeGreaterThan(3_000);
    expect(violations).toEqual([]);
  });

  it.each<[string[], object]>([
    [['a request failed in eqiad'], { set: () => Promise.reject(new Error('failed')) }],
    // The tombstone of a plain delete does not count for a final one.
    [['a final logout that got 204 was undone', 'a delete was dropped'], { closesKeys: true }],
    [['a delete was dropped'], { delete: () => Promise.reject(new Error('failed')) }],
    [['eqiad process 1 still limps'], { abnormality: () => 'limps' }],
  ])('reports %j', async (violations, defect) => {
    class Defective extends PlainClient {
      readonly defect = Object.assign(this, defect);
    }
    const schedule = testbed([eqiad('hints late', [0, 600])], {
      perSecond: [/logout|delete/.test(violations.join()) ? 10 : 0.1, 0],
    });
    expect((await simulate(schedule, Defective)).violations).toEqual(
      violations.map((text): unknown => expect.stringContaining(text)),
    );
  });
});
