import { readFileSync } from 'node:fs';
import { RawConnection, requestBytes } from '../../harness/http/raw-http.js';
import { requestCounts } from '../../harness/monitoring/metrics.js';
import { eventually } from '../../harness/poll.js';
import { KaskProcess } from '../../harness/service/kask.js';

afterEach(() => KaskProcess.killAll());

it.each([
  ['write', { method: 'POST', body: 'later' }, { acknowledged: 201, read: 200 }],
  ['logout', { method: 'DELETE' }, { acknowledged: 204, read: 404 }],
])('a write that timed out during a pause of Kask does not undo a later %s', async (_, later, statuses) => {
  const kask = await KaskProcess.start({ storage: 'embedded' });
  const target = kask.path('key');
  const kept = await RawConnection.open(kask.origin);
  kept.send(requestBytes({ method: 'POST', target, body: 'first' }));
  expect((await kept.answer()).status).toBe(201);

  kask.signal('SIGSTOP');
  await eventually(() => expect(readFileSync(`/proc/${kask.pid}/status`, 'utf8')).toContain('(stopped)'));
  // Kask has to accept this connection first, so it reads the later request before this one.
  const abandoned = await RawConnection.open(kask.origin);
  await abandoned.deliver(requestBytes({ method: 'PUT', target, body: 'abandoned' }));
  abandoned.destroy();
  await kept.deliver(requestBytes({ ...later, target }));
  kask.signal('SIGCONT');

  expect((await kept.answer()).status).toBe(statuses.acknowledged);
  kept.destroy();
  await eventually(async () => expect(await requestCounts(kask)).toMatchObject({ 'PUT 499': 1 }));
  // The store commits in order, so an abandoned write would be visible after this one.
  await kask.http.post(kask.path('other')).send('value').expect(201);
  const { body } = await kask.http.get(target).expect(statuses.read);
  if ('body' in later) expect(String(body)).toBe(later.body);
});
