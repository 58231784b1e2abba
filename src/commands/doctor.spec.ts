import { readFileSync } from 'node:fs';
import path from 'node:path';
import { CassandraTlsSettings } from '../config/sections/cassandra-settings.js';
import { Settings } from '../config/settings.js';
import { ConnectionError } from '../modules/storage/cassandra/cassandra-errors.js';
import { CONNECTION_FIXES, connectionFix } from './connection-fix.js';
import { CHECKS } from './doctor.js';
import { checkPrevious } from './doctor/previous.js';

const document = readFileSync(path.resolve(__dirname, '../../docs/run/operations.md'), 'utf8').replaceAll(
  / +/g,
  ' ',
);

function matchesIn(heading: string, pattern: RegExp): string[] {
  const section = document.split(`\n### ${heading}\n`)[1]?.split('\n#')[0] ?? '';
  return [...section.matchAll(pattern)].map(([, text]) => text as string);
}

it('lists every check in docs/run/operations.md, in the order of the output', () => {
  const names = CHECKS.map(({ name }) => name);
  expect(matchesIn('Checks', /^- `(.+?)`:/gm)).toEqual(['configuration', ...names]);
});

it('lists every fault of a connection in docs/run/operations.md, with its fix', () => {
  const reasons = matchesIn('Connections to nodes', /^\| (.+?) \|/gm).slice(2);
  expect(reasons).toHaveLength(CONNECTION_FIXES.length);
  for (const { code, example, isTls, fix } of CONNECTION_FIXES) {
    expect(document).toMatch(`| ${example} | ${fix} |`);
    // The code decides, even if the message resembles another fault.
    const error = code ? new ConnectionError(code, 'certificate has expired') : new Error(example);
    expect(connectionFix(error, { tls: isTls ? new CassandraTlsSettings() : undefined })).toBe(fix);
  }
});

describe('says when sessions have moved', () => {
  const DAY_MS = 86_400_000;
  const now = Date.now();
  const daysAgo = (days: number, plusMs = 0) => new Date(now - days * DAY_MS + plusMs).toISOString();
  const resultsOf = (settings: object) => checkPrevious(Object.assign(new Settings(), settings));

  it('for each previous, after the last renewal in its table and the longest TTL there', () => {
    const namespaces = {
      anonymous: { table: 'anonymous', previous: { table: 'values', until: daysAgo(11) }, max_ttl: 3600 },
      seen: { table: 'seen', key_file: 'none', default_ttl: 31_536_000 },
    };
    const previous = { key_file: 'none', until: daysAgo(9) };
    expect(resultsOf({ previous, namespaces })).toEqual([
      {
        verdict: 'warn',
        what: 'namespaces.anonymous.previous',
        found: `not needed since ${daysAgo(1, 60_000)}`,
        fix: 'remove namespaces.anonymous.previous',
      },
      { verdict: 'ok', what: 'previous', found: `needed until ${daysAgo(-1, 60_000)}` },
    ]);
  });

  it('never while there are sessions without expiry', () => {
    const previous = { key_file: 'none', until: daysAgo(1000) };
    expect(resultsOf({ previous, default_ttl: 0 })).toMatchObject([{ verdict: 'ok' }]);
  });
});
