import request from 'supertest';
import { eventually } from '../poll.js';
import type { Service } from './service.js';

/** Only the management port says why the storage is not ready. */
export const WITH_REASONS = { management: { listen_address: '127.0.0.1', listen_port: 0 } };

export interface ReadinessAnswer {
  status: number;
  reason?: string;
}

export async function readiness(kask: Service): Promise<ReadinessAnswer> {
  const { status, body } = await request(kask.management || kask.origin).get('/healthz/ready');
  const { details } = body as { details: { storage: { reason?: string } } };
  return { status, reason: details.storage.reason };
}

export function untilReady(kask: Service, timeoutMs = 30_000): Promise<void> {
  return eventually(async () => {
    const { status, reason } = await readiness(kask);
    if (status !== 200) throw new Error(`not ready: ${reason}`);
  }, timeoutMs);
}

/** Resolves with the reason when it matches. */
export function untilNotReady(kask: Service, expected: RegExp, timeoutMs = 30_000): Promise<string> {
  return eventually(async () => {
    const { status, reason = '' } = await readiness(kask);
    if (status !== 503 || !expected.test(reason)) throw new Error(`${status}, ${reason}`);
    return reason;
  }, timeoutMs);
}
