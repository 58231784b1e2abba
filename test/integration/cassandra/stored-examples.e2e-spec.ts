import { readFileSync } from 'node:fs';
import path from 'node:path';
import { withClient } from '../../harness/cassandra/node-client.js';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { REPOSITORY } from '../../harness/repository.js';
import { KaskProcess } from '../../harness/service/kask.js';

// The first Kask with Cassandra and bench/go-reference wrote the examples. If a test here fails, an upgrade
// would lose sessions: correct the code, and never the example.

interface Example {
  writer: string;
  /** The key as it was in the URL. */
  path: string;
  /** The body of the request. */
  bodyHex: string;
  defaultTtl: number;
  writtenAt: string;
  /** The columns, `TTL(value)` just after the write, and `WRITETIME(value)`. */
  row: { key: string; valueHex: string; ttl: number | null; writetime: number };
}

const FILE = path.join(REPOSITORY, 'test/stored-examples/cassandra-rows.json');
const EXAMPLES = JSON.parse(readFileSync(FILE, 'utf8')) as Example[];
const { hosts, port, datacenter } = sharedCassandra();

jest.setTimeout(120_000);

const cql = (statement: string, values: unknown[]) =>
  withClient(
    hosts[0] as string,
    { authentication: false },
    (client) => client.execute(statement, values, { prepare: true }),
    port,
  );

describe.each([...Map.groupBy(EXAMPLES, ({ defaultTtl }) => defaultTtl)])(
  'with default_ttl %d',
  (ttl, examples) => {
    let keyspace: TestKeyspace;
    let kask: KaskProcess;

    beforeAll(async () => {
      keyspace = await uniqueKeyspace();
      const cassandra = { hosts, port, keyspace: keyspace.name, local_dc: datacenter };
      kask = await KaskProcess.start({ cassandra, default_ttl: ttl });
    });
    afterAll(async () => {
      await kask?.stop();
      await keyspace?.drop();
    });

    it.each(examples)('a row of $writer is read, and replaced by the same row', async (example) => {
      const { row, bodyHex } = example;
      const table = `${keyspace.name}."values"`;
      const url = kask.url('') + example.path;
      const body = Buffer.from(bodyHex, 'hex');
      const insert = `INSERT INTO ${table} (key, value) VALUES (?, ?) USING TTL ? AND TIMESTAMP ?`;
      // Microseconds, moved to yesterday, because this machine's clock may be behind the example.
      const writetime = row.writetime + (Date.now() - Date.parse(example.writtenAt) - 86_400_000) * 1_000;
      await cql(insert, [row.key, Buffer.from(row.valueHex, 'hex'), row.ttl ?? 0, writetime]);
      const response = await fetch(url);
      expect([response.status, Buffer.from(await response.arrayBuffer())]).toEqual([200, body]);
      expect(Number(response.headers.get('kask-ttl'))).toBeCloseTo(row.ttl ?? 0, -3);

      const before = Date.now() * 1_000;
      expect((await fetch(url, { method: 'POST', body })).status).toBe(201);
      const select = `SELECT value, TTL(value) AS ttl, WRITETIME(value) AS at FROM ${table} WHERE key = ?`;
      const written = (await cql(select, [row.key])).first();
      expect((written.value as Buffer).toString('hex')).toBe(row.valueHex);
      expect(written.ttl).toEqual(row.ttl && expect.closeTo(row.ttl, -3));
      expect(Number(written.at)).toBeGreaterThanOrEqual(before);
      expect(Number(written.at)).toBeLessThan((Date.now() + 1_000) * 1_000);
      await cql(`TRUNCATE ${table}`, []);
    });
  },
);
