import type { Traffic } from './load.js';

/** One load at which the services are compared. */
export interface Row {
  name: string;
  title: string;
  traffic: Traffic;
  /** Length of one round. All rounds together should contain several full garbage collections. */
  seconds: number;
}

/** Most sessions of MediaWiki have between some hundred bytes and 4 KiB. */
const SATURATED: Traffic = { connections: 32, bytes: 1_024, writeShare: 0.1 };
const PRODUCTION: Traffic = { connections: 32, bytes: 2_000, writeShare: 0.25 };

export const ROWS: Row[] = [
  {
    name: '300',
    title: '300/s, as planned for one pod',
    traffic: { ...PRODUCTION, rate: 300 },
    seconds: 5,
  },
  { name: '500', title: '500/s', traffic: { ...PRODUCTION, rate: 500 }, seconds: 5 },
  { name: 'saturated', title: 'saturated', traffic: SATURATED, seconds: 1.5 },
  {
    name: 'tls',
    title: '150/s, a new TLS connection for each',
    traffic: { ...PRODUCTION, rate: 150, isTls: true, closesConnections: true },
    seconds: 2,
  },
];
