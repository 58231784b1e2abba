import { LogKey } from './session-hash.service.js';

const SECRET = Buffer.alloc(32, 7);

it('hashes a session key in the same way in every version, so that logs can be compared', () => {
  expect(new LogKey(SECRET).hash('enwiki:MWSession:x')).toBe('24a8-7c2e98d8d238845b');
});

it('hashes differently with another secret', () => {
  const [one, other] = [new LogKey(SECRET), new LogKey(Buffer.alloc(32, 8))];
  expect(one.id).not.toBe(other.id);
  expect(one.hash('x').slice(5)).not.toBe(other.hash('x').slice(5));
});
