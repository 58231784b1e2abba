import { SessionModel } from './session-model.js';

let model: SessionModel<number>;
beforeEach(() => {
  model = new SessionModel();
  model.set(1);
});

/** Returns the verdicts on a miss, and on the values 1, 2 and 3. */
const verdicts = (judge = model.beginRead()) => [undefined, 1, 2, 3].map(judge).join(' ');

it('allows only a miss before the first write', () => {
  expect(verdicts(new SessionModel<number>().beginRead())).toBe('ok alive alive alive');
});

it.each([
  ['write', 2, 'absent ok ok outdated', 'absent outdated ok outdated'],
  ['delete', undefined, 'ok ok outdated outdated', 'ok alive alive alive'],
])('requires a %s only in reads that begin after its acknowledgement', (_, value, before, after) => {
  const earlierRead = model.beginRead();
  const acknowledge = model.beginChange(value);
  expect(verdicts()).toBe(before);
  acknowledge();
  expect([verdicts(earlierRead), verdicts()]).toEqual([before, after]);
});

it('refuses a write that applies or is acknowledged after a later one', () => {
  const acknowledge = model.beginChange(2);
  model.set(3);
  expect(verdicts()).toBe('absent outdated outdated ok');
  acknowledge();
  expect([model.value, verdicts()]).toEqual([3, 'absent outdated outdated ok']);
});

it('requires a write after a logout, unless the logout was final', () => {
  model.set(undefined);
  model.set(2);
  const earlierRead = model.beginRead();
  model.isClosed = true;
  expect([verdicts(earlierRead), verdicts()]).toEqual([
    'absent outdated ok outdated',
    'ok undone undone undone',
  ]);
});
