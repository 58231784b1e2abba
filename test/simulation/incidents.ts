import { codfw, eqiad, testbed } from './cases.js';
import type { Fault } from './faults.js';
import { prolong, record, type Series } from './recording.js';

/** Times in seconds. The simulation has short phases, and `recordIncident` prolongs them. */
const MINUTE = 60;
/** When the incident begins. */
const START = 4 * MINUTE;
/** How long the operator takes to send the clients away. They return when the hints have arrived. */
const RESPONSE = 6 * MINUTE;
/**
 * How long the outage lasts: longer than the ten minutes up to which Kask counts the backlog of an outage.
 */
const OUTAGE = 11 * MINUTE;
/** How long the hints are delayed after the outage. This also exceeds those ten minutes. */
const HINTS = 11 * MINUTE;
/** How long the simulation continues after the last fault. */
const RECOVERY = 5 * MINUTE;

/**
 * The lengths of the phases in the prolonged recording: before, during and after the outage. The last phase
 * exceeds the six hours in which an alert on an objective can still fire.
 */
export const MINUTES = { start: 60, outage: 150, end: 12 * 60 };

const LATE_HINTS = codfw('hints late', [START, OUTAGE + HINTS]);
const CLIENTS_AWAY = codfw('users sent elsewhere', [START + RESPONSE, OUTAGE + HINTS - RESPONSE + MINUTE]);

/** The events for which the alerts and the dashboard are tested. The first fault is the cause. */
export const INCIDENTS = {
  'a deployment': [codfw('deployment', [START, 4 * MINUTE])],
  'a lost node': [codfw('nodes dark', [START, 4 * MINUTE], { nodes: [1] })],
  'lost Cassandra': [codfw('nodes dark', [START, OUTAGE]), LATE_HINTS, CLIENTS_AWAY],
  'lost Cassandra whose clients stay': [codfw('nodes killed', [START, OUTAGE]), LATE_HINTS],
  'a lost site': [codfw('power lost', [START, OUTAGE]), LATE_HINTS, CLIENTS_AWAY],
  'a cut link': [codfw('link cut', [START, OUTAGE]), LATE_HINTS, CLIENTS_AWAY],
  'an overload': [eqiad('surge', [START, 3 * MINUTE], { load: 1.3 })],
} satisfies Record<string, [Fault, ...Fault[]]>;

export type Incident = keyof typeof INCIDENTS;

/** Returns the metrics of two processes in each of two datacenters, with the phases of MINUTES. */
export async function recordIncident(name: Incident): Promise<Series[]> {
  const faults = INCIDENTS[name];
  const { lasts } = faults[0];
  const end = Math.max(...faults.map(({ at, lasts }) => at + lasts)) + RECOVERY;
  // This fault has no effect. It keeps the simulation running until the end.
  const last = eqiad('hints late', [end, 0]);
  const recorded = await record(testbed([...faults, last], { processes: 2, perSecond: [6, 4] }));
  return recorded.map((series) => {
    const withEnd = prolong(series, { at: end, by: MINUTES.end * MINUTE });
    const withOutage = prolong(withEnd, { at: START + lasts, by: MINUTES.outage * MINUTE - lasts });
    return prolong(withOutage, { at: START, by: MINUTES.start * MINUTE - START });
  });
}
