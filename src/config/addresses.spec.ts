import { isCertificateName, isHost, isHostName, parseSyslogAddress } from './addresses.js';

it.each([
  'a',
  'A.b',
  'a-b',
  'cassandra_1',
  '1a.org',
  'xn--bcher-kva.example',
  'a.org.',
  `${'a'.repeat(63)}.org`,
])('accepts %s as a host name', (text) => {
  expect([isHostName(text), isHost(text), isCertificateName(text)]).toEqual([true, true, true]);
});

it.each(['127.0.0.1', '::', '2001:db8::1', '::ffff:10.0.0.1', 'fe80::1%eth0'])(
  'accepts %s as an address',
  (text) => expect([isHostName(text), isHost(text)]).toEqual([false, true]),
);

it.each([
  '',
  '.',
  'a..b',
  '-a',
  'a-',
  'a b',
  'a:1',
  '[::1]',
  '1.2.3',
  '1.2.3.256',
  'ä',
  `${'a'.repeat(64)}.org`,
  `${'a.'.repeat(127)}ab`,
  'a/b',
  'a\n',
])('rejects %j', (text) => {
  expect([isHostName(text), isHost(text), isCertificateName(text)]).toEqual([false, false, false]);
});

it.each([
  ['*.example.org', true],
  ['*.a.example.org', true],
  ['*', false],
  ['*.org', false],
  ['a.*.org', false],
  ['a*.example.org', false],
  ['*.*.example.org', false],
  ['*.0.0.1', false],
])('accepts %s as a name in a certificate: %s', (text, expected) => {
  expect(isCertificateName(text)).toBe(expected);
});

it.each([
  ['udp://localhost:514', { host: '127.0.0.1', port: 514 }],
  ['udp://[2001:db8::1]:601', { host: '2001:db8::1', port: 601 }],
])('parses the syslog address %s', (text, address) => {
  expect(parseSyslogAddress(text)).toEqual(address);
});

it.each([
  '192.0.2.1:514',
  'tcp://192.0.2.1:514',
  'unix:/run/log.socket',
  'udp://log.example.org:514',
  'udp://192.0.2.1',
  'udp://192.0.2.1:0',
  'udp://192.0.2.1:65536',
  'udp://192.0.2.1:514/',
  'udp://2001:db8::1:601',
])('rejects the syslog address %s', (text) => {
  expect(parseSyslogAddress(text)).toBeUndefined();
});
