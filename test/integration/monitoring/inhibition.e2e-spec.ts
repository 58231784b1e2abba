// Calibrates `NOTIFYING_RULE`, the model of Alertmanager with which the other tests of the alerts run.
import { Alertmanager } from '../../harness/monitoring/alertmanager.js';
import { ALERT_NAMES, NOTIFYING } from '../../harness/monitoring/alerts.js';
import { evaluate } from '../../harness/monitoring/promtool.js';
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
beforeAll(async () => {
  alertmanager = await Alertmanager.start();
});
afterAll(() => alertmanager?.stop());

it('a real Alertmanager suppresses the same alerts as the model', async () => {
  const { results } = await evaluate({
    intervalSeconds: 60,
    series: new Map(ALERTS.map((labels) => [seriesOf(labels), [1]])),
    queries: [{ expression: NOTIFYING, minute: 0 }],
  });
  const modelled = namesOf(results[0]!.map(({ metric }) => metric));
  expect(modelled.length).toBeLessThan(ALERTS.length);
  await alertmanager.fire(ALERTS);
  await eventually(async () => expect(namesOf(await alertmanager.notifying())).toEqual(modelled), 30_000);
});
