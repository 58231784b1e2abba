import { scrape } from '../monitoring/metrics.js';
import type { Service } from '../service/service.js';

export type FailoverState = 'local' | 'isolated' | 'catching_up' | 'remote';

/** Returns the failover state that the metrics of a process show. */
export async function failoverState(kask: Service): Promise<FailoverState> {
  const [, state] = /^kask_cassandra_failover_state{state="(\w+)"} 1$/m.exec(await scrape(kask)) ?? [];
  if (state === undefined) throw new Error('The metrics have no failover state');
  return state as FailoverState;
}
