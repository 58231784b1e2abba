import { PassThrough } from 'node:stream';
import { setImmediate as turn } from 'node:timers/promises';
import { Settings } from '../../config/settings.js';
import { Problem } from '../../http/problem.js';
import { countTemporaryBytes } from '../../http/temporary-buffers.js';
import { BufferBudget } from './buffer-budget.js';
import { RequestBodies } from './request-bodies.js';
import type { SessionRequest } from './session-request.js';

jest.mock('../../http/temporary-buffers.js');

it('a body can be aborted although that of the request before it ends later', async () => {
  const bodies = new RequestBodies(new BufferBudget(new Settings()));
  const namespace = { config: { max_value_bytes: 1_000 } };
  const connection: Partial<SessionRequest['connection']> = {};
  const read = () => {
    const raw = Object.assign(new PassThrough(), { headers: { 'content-length': '10' } });
    const request = { namespace, raw, rawResponse: {}, connection } as unknown as SessionRequest;
    return { raw, value: bodies.read(request) };
  };
  const first = read();
  const second = read();
  first.raw.end('0123456789');
  await first.value;
  await turn();
  const problem = new Problem('request_timeout');
  connection.abortBody?.(problem);
  await expect(second.value).rejects.toBe(problem);
});

it.each(['end', 'error'])('a refused body is counted once, although the event %s follows', async (event) => {
  const bodies = new RequestBodies(new BufferBudget(new Settings()));
  const raw = Object.assign(new PassThrough(), { headers: { 'transfer-encoding': 'chunked' } });
  const request = { namespace: { config: { max_value_bytes: 5 } }, raw, rawResponse: {}, connection: {} };
  const count = jest.mocked(countTemporaryBytes).mockClear();
  const value = bodies.read(request as unknown as SessionRequest);
  raw.write('0123456789');
  await expect(value).rejects.toBeInstanceOf(Problem);
  raw.emit(event);
  expect(count.mock.calls.reduce((sum, [bytes]) => sum + bytes, 0)).toBe(10);
});
