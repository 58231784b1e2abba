import type { types } from 'cassandra-driver';
import { SimulatedCassandra } from '../../../../../test/harness/cassandra/simulated-cassandra.js';
import { stub } from '../../../../../test/harness/stub.js';
import { Settings } from '../../../../config/settings.js';
import { listStatements } from './prepare-statements.js';
import { statementsFor } from './statements.js';

const row = { table: 'kask.values', key: 'key' };
const statements = statementsFor(row.table);

describe.each(listStatements(new Settings()))('the statement $name', ({ cql, columns }) => {
  it('is idempotent: it has no condition, and computes no value', () => {
    expect(cql).not.toMatch(/\bIF\b|\b(now|uuid|current\w+)\(|[+-]/i);
  });

  it('leaves the timestamp to its request', () => {
    expect(cql).not.toMatch(/\bTIMESTAMP\b/i);
  });

  it('declares the columns that it selects, with the key first, or selects none', () => {
    const [, list] = /^SELECT (.+) FROM /i.exec(cql) ?? [];
    const selected = list?.split(',').map((column) => column.trim().split(/ AS /i).at(-1));
    expect(columns).toEqual(selected);
    expect(columns?.[0]).toBe(list && 'key');
  });
});

it.each(Object.values(statements))('the statement $name converts a row only if it reads one', (statement) => {
  expect(typeof statement.readRow).toBe(statement.columns ? 'function' : 'undefined');
});

it('a row without a value is an absent session', () => {
  expect(statements.get.readRow?.(stub<types.Row>({ key: row.key, value: null, ttl: null }))).toBeUndefined();
});

describe('SimulatedCassandra', () => {
  afterEach(() => jest.restoreAllMocks());

  it.each([
    statements.set.cql.replace(' USING', ' IF NOT EXISTS USING'),
    `${statements.delete.cql} IF EXISTS`,
    'UPDATE "kask"."values" SET value = ? WHERE key = ?',
  ])('refuses %s', async (cql) => {
    jest.replaceProperty(statements.set, 'cql', cql);
    const cassandra = new SimulatedCassandra();
    await expect(cassandra.run({ statement: 'set', row, timestamp: 1 })).rejects.toThrow('does not know');
    expect(cassandra.rows.size).toBe(0);
  });

  it('refuses a write without a timestamp', async () => {
    await expect(new SimulatedCassandra().run({ statement: 'delete', row })).rejects.toThrow('timestamp');
  });
});
