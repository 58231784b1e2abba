import { type Places, SessionProcesses } from '../harness/stored-sessions.js';
import type { OpenSessions, OpenStore } from './session-store-contract.js';

/** The sessions of a namespace with these places in a store. */
export async function sessionsIn(opened: OpenStore, places: Places = {}): Promise<OpenSessions> {
  const { store, tables, expiryToleranceMs, close } = opened;
  const processes = await SessionProcesses.on(store, tables);
  return {
    store: processes.open(places),
    expiryToleranceMs,
    close: async () => {
      processes.close();
      await close();
    },
  };
}

export const ENCRYPTED: Places = { keys: 'value a, row a' };

/** During a move from another table, where sessions were not encrypted. */
export const MOVING: Places = {
  keys: 'value a, row a',
  previous: { isInOtherTable: true },
};
