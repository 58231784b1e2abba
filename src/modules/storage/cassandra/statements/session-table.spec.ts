import { type Client, types } from 'cassandra-driver';
import { stub } from '../../../../../test/harness/stub.js';
import { assertSessionTables, sampleSessionTable } from './session-table.js';

const NAMES = ['kask.values'];

/** A driver whose cluster has a table with these columns. */
function cluster(columns: string[]): Client {
  const rows = columns.map((column) => {
    const [column_name, type, kind] = column.split(' ');
    return { get: (name: string) => ({ column_name, type, kind })[name] };
  });
  return stub<Client>({ execute: () => Promise.resolve({ rows }) });
}

async function explanation(client: Client): Promise<string> {
  const error = await assertSessionTables(client, NAMES).then(
    () => undefined,
    (thrown: Error) => thrown,
  );
  expect(error).toMatchObject({ kind: 'unavailable', reason: 'Cassandra has no usable session table' });
  return (error?.cause as Error).message;
}

describe('the session table', () => {
  it.each([
    [['key text partition_key', 'value blob regular']],
    [['owner text regular', 'value blob regular', 'key text partition_key']],
  ])('is accepted with the columns %j', async (columns) => {
    await expect(assertSessionTables(cluster(columns), NAMES)).resolves.toBeUndefined();
  });

  it.each([
    [['key blob partition_key', 'value blob regular']],
    [['key text partition_key', 'value text regular']],
    [['key text partition_key', 'other blob regular']],
    [['key text partition_key', 'version int clustering', 'value blob regular']],
    [['key text partition_key', 'wiki text partition_key', 'value blob regular']],
    [['key text partition_key', 'version int clustering', 'value blob static']],
  ])('is refused with the columns %j', async (columns) => {
    expect(await explanation(cluster(columns))).toBe(
      `table "kask"."values" has the wrong columns (${columns.join(', ')}); run kask schema apply as a role with CREATE`,
    );
  });

  it('is reported with its name if it is missing', async () => {
    expect(await explanation(cluster([]))).toBe(
      'table "kask"."values" is missing; run kask schema apply as a role with CREATE',
    );
  });
});

describe('a sample', () => {
  async function sample(...pages: string[][]): Promise<string[]> {
    const execute = (_cql: string, _values: unknown, { pageState = '0' }: { pageState?: string }) => {
      const rows = pages[Number(pageState)]!.map((key) => ({ key, value: Buffer.of(1), ttl: 60 }));
      const next = Number(pageState) + 1;
      return Promise.resolve({ rows, pageState: next < pages.length ? String(next) : null });
    };
    const keys: string[] = [];
    await sampleSessionTable({ execute } as unknown as Client, 'kask.values', ({ key }) => keys.push(key));
    return keys;
  }

  it('is read only in the local datacenter', async () => {
    const execute = jest.fn().mockResolvedValue({ rows: [] });
    await sampleSessionTable({ execute } as unknown as Client, 'kask.values', () => undefined);
    expect(execute.mock.calls).toMatchObject([
      [expect.any(String), [], { consistency: types.consistencies.localQuorum }],
    ]);
  });

  it("leaves out Kask's own rows", async () =>
    expect(await sample(['kask:probe:doctor:1', 'kask:keys\0'], ['ada'])).toEqual(['ada']));

  it('asks for no page whose query would contain a session key', async () =>
    expect(await sample(['kask:row:1'], ['kask:row:2', 'ada'], ['kask:row:3'])).toEqual([
      'kask:row:1',
      'kask:row:2',
      'ada',
    ]));
});
