// Runs a real Alertmanager with the routes in ops/prometheus. The first test calibrates `NOTIFYING_RULE`,
// the model of Alertmanager with which the other tests of the alerts run.
import { setTimeout as sleep } from 'node:timers/promises';
import { Alertmanager, MINUTE_MS } from '../../harness/monitoring/alertmanager.js';
import { ALERT_NAMES, NOTIFYING } from '../../harness/monitoring/alerts.js';
import { evaluate } from '../../harness/monitoring/promtool.js';
import { readRecipe } from '../../harness/monitoring/recipes.js';
import { eventually } from '../../harness/poll.js';

jest.setTimeout(120_000);

type Labels = Record<string, string>;

const EQIAD = { job: 'kask', datacenter: 'eqiad' };
/** Each case is a deployment of its own. */
const CASES: Record<string, Labels[]> = {
  'every alert': ALERT_NAMES.map((alertname) => ({ ...EQIAD, alertname })),
  'every alert, but the storage is down elsewhere': ALERT_NAMES.map((alertname) => ({
    ...EQIAD,
    alertname,
    ...(alertname === 'KaskStorageDown' && { datacenter: 'codfw' }),
  })),
  'slow reads with status 500': [
    { alertname: 'KaskRequestsFail', code: '500' },
    { alertname: 'KaskReadsVerySlow' },
  ],
  'slow reads with status 504': [
    { alertname: 'KaskRequestsFail', code: '504' },
    { alertname: 'KaskReadsVerySlow' },
  ],
};
const ALERTS = Object.entries(CASES).flatMap(([kubernetes_namespace, alerts]) =>
  alerts.map((labels) => ({ ...labels, kubernetes_namespace, alertstate: 'firing' })),
);

const namesOf = (alerts: Labels[]) =>
  alerts.map(({ kubernetes_namespace, alertname }) => `${kubernetes_namespace}: ${alertname}`).sort();
const seriesOf = (labels: Labels) =>
  `ALERTS{${Object.entries(labels)
    .map(([name, value]) => `${name}="${value}"`)
    .join()}}`;

let alertmanager: Alertmanager;
afterEach(() => alertmanager?.stop());

it('a real Alertmanager suppresses the same alerts as the model', async () => {
  const { results } = await evaluate({
    intervalSeconds: 60,
    series: new Map(ALERTS.map((labels) => [seriesOf(labels), [1]])),
    queries: [{ expression: NOTIFYING, minute: 0 }],
  });
  const modelled = namesOf(results[0]!.map(({ metric }) => metric));
  expect(modelled.length).toBeLessThan(ALERTS.length);
  alertmanager = await Alertmanager.start();
  await alertmanager.post(ALERTS.map((labels) => ({ labels })));
  await eventually(async () => expect(namesOf(await alertmanager.notifying())).toEqual(modelled), 30_000);
});

it('pages for a fault that returns after it has ended during an inhibition', async () => {
  alertmanager = await Alertmanager.start();
  const page = (alertname: string) => ({ ...EQIAD, alertname, severity: 'page' });
  const slow = (fault: string) => ({ labels: page('KaskReadsVerySlow'), annotations: { fault } });
  const down = { labels: page('KaskStorageDown') };
  const untilPaged = (alert: object) =>
    eventually(() => {
      expect(alertmanager.received).toContainEqual(expect.objectContaining({ ...alert, receiver: 'pager' }));
    }, 120 * MINUTE_MS);

  await alertmanager.post([slow('first')]);
  await untilPaged(slow('first'));
  await alertmanager.post([down]);
  await untilPaged(down);
  await alertmanager.post([{ ...slow('first'), endsAt: new Date() }]);
  // The two waits are the input: an outage of 22 minutes, and 20 good minutes.
  await sleep(22 * MINUTE_MS);
  await alertmanager.post([{ ...down, endsAt: new Date() }]);
  await sleep(20 * MINUTE_MS);
  await alertmanager.post([slow('second')]);
  await untilPaged(slow('second'));
  // The wait allows for a busy machine, so it would also pass with an interval of two hours.
  expect(readRecipe('alertmanager.yml')).toContain('repeat_interval: 30m');
});

it('opens another incident for the same fault in another datacenter or installation', async () => {
  alertmanager = await Alertmanager.start();
  const places: Labels[] = [
    {},
    { datacenter: 'codfw' },
    { job: 'staging' },
    { kubernetes_namespace: 'staging' },
  ];
  const missing = { ...EQIAD, alertname: 'KaskSessionsMissing', severity: 'page' };
  await alertmanager.post(places.map((place) => ({ labels: { ...missing, ...place } })));
  await eventually(() => {
    expect(new Set(alertmanager.received.map(({ groupKey }) => groupKey)).size).toBe(places.length);
  }, 30_000);
});

it('with the routes for crawlers, pages for 429 only in other namespaces', async () => {
  alertmanager = await Alertmanager.start(readRecipe('crawler-routes.yml'));
  const refused = { alertname: 'KaskRequestsRefused', severity: 'page' };
  const overBudget = { alertname: 'KaskNamespaceOverBudget', severity: 'ticket' };
  const routed = [
    { labels: { ...refused, code: '429' }, receiver: 'tickets' },
    { labels: { ...refused, code: '400' }, receiver: 'pager' },
    { labels: { ...overBudget, kask_namespace: 'anonymous' }, receiver: 'tickets' },
    { labels: { ...overBudget, kask_namespace: 'other' }, receiver: 'pager' },
  ];
  await alertmanager.post(routed.map(({ labels }) => ({ labels })));
  await eventually(() => {
    const received = alertmanager.received.map(({ labels, receiver }) => ({ labels, receiver }));
    // Alertmanager repeats its notifications, so an alert can arrive several times.
    expect(received).toEqual(expect.arrayContaining(routed));
    expect(routed).toEqual(expect.arrayContaining(received));
  }, 30_000);
});
