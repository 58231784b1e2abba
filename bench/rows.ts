import type { Traffic } from './load.js';

/** One load at which the services are compared, and the CPU time that Kask may use, as a ratio to Go. */
export interface Row {
  name: string;
  title: string;
  traffic: Traffic;
  maxCpu?: number;
  /** Length of one measurement. With fewer than 100 requests, the p99 would be the slowest one. */
  seconds?: number;
}

/** Ratios to the latency of Go that Kask must not exceed, in every row. */
export const MAX_P50 = 1;
export const MAX_P99 = 1.1;

/** Most sessions of MediaWiki have between some hundred bytes and 4 KiB. */
export const SATURATED: Traffic = { connections: 32, bytes: 1_024, writeShare: 0.1 };
const PRODUCTION: Traffic = { connections: 32, bytes: 2_000, writeShare: 0.25 };

export const ROWS: Row[] = [
  { name: 'saturated', title: 'as many requests as possible', traffic: SATURATED, maxCpu: 0.75 },
  { name: 'rate', title: '1,000/s', traffic: { ...PRODUCTION, rate: 1_000 }, maxCpu: 0.9 },
  {
    name: 'pod',
    title: '110/s, as one pod in production',
    traffic: { ...PRODUCTION, rate: 110 },
    maxCpu: 0.9,
    seconds: 1.4,
  },
  {
    name: 'connections',
    title: '300/s, a new connection for each',
    traffic: { ...PRODUCTION, rate: 300, closesConnections: true },
  },
  { name: 'tls', title: '1,000/s over TLS', traffic: { ...PRODUCTION, rate: 1_000, isTls: true } },
  {
    name: 'tls-connections',
    title: '150/s, a new TLS connection for each',
    traffic: { ...PRODUCTION, rate: 150, isTls: true, closesConnections: true },
    maxCpu: 1.2,
  },
];
