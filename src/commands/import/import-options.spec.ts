import { UsageError } from '../command-line.js';
import { type GivenImportOptions, importOptionsOf } from './import-options.js';

const from = 'redis://localhost';
const optionsOf = (given: Partial<GivenImportOptions>) =>
  importOptionsOf({ from, match: 'PHPREDIS_SESSION:*', values: 'bytes', ...given });

it('keeps names and values by default', () => {
  expect(optionsOf({ from })).toMatchObject({
    match: 'PHPREDIS_SESSION:*',
    strip: '',
    add: '',
    conversion: { format: 'bytes' },
    isDryRun: false,
  });
});

it.each(['redis://cache1:6380/2', 'rediss://reader@cache1/', 'redis://[::1]:7000', 'unix:/run/redis.sock'])(
  'accepts %s',
  (address) => expect(optionsOf({ from: address }).from.href).toBe(address),
);

it.each([
  '',
  'cache1',
  'http://cache1',
  'redis:///1',
  'redis://cache1/x',
  'redis://cache1?db=1',
  'unix:socket',
])('refuses "%s"', (address) =>
  expect(() => optionsOf({ from: address })).toThrow("'import' needs '--from redis://"),
);

it.each<[Partial<GivenImportOptions>, string]>([
  [{ from: 'redis://:secret@localhost' }, "'--from' must not contain a password"],
  [{ from, strip: 'x' }, "'--match' must begin with the prefix of '--strip'"],
  [{ from, values: 'signed' }, "'--values signed' needs the secret in KASK_IMPORT_HMAC_KEY"],
  [{ from, ca: 'ca.pem' }, "'--ca', '--cert' and '--key' need '--from rediss://…'"],
  [{ from: 'rediss://localhost', cert: 'a' }, "'--cert' and '--key' need each other"],
  [{ from: 'rediss://localhost', ca: '/absent' }, 'The file of --ca cannot be read (ENOENT)'],
])('refuses %j', (given, message) => {
  expect(() => optionsOf(given)).toThrow(UsageError);
  expect(() => optionsOf(given)).toThrow(message);
});
