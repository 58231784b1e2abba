import { CassandraCluster } from '../harness/cassandra/cluster.js';
import { eventually } from '../harness/cassandra/poll.js';
import { KaskProcess } from '../harness/kask.js';
import { untilReady } from '../harness/readiness.js';
import { send } from '../harness/send.js';

jest.setTimeout(300_000);

interface Write {
  key: string;
  value: string;
  /** The ETag in If-Match. Without it, the write creates the value. */
  replaces?: string;
}

let cluster: CassandraCluster;
let kask: KaskProcess;

beforeAll(async () => {
  // Without codfw, the two nodes of eqiad accept a proposal, but cannot commit it at EACH_QUORUM.
  cluster = await CassandraCluster.start({ datacenters: { eqiad: 2, codfw: 1 } });
  await cluster.createSessionTables('sessions', ['values', 'carts']);
  kask = await KaskProcess.start({
    cassandra: { hosts: [cluster.nodes[0]!.address], keyspace: 'sessions', local_dc: 'eqiad' },
    namespaces: { carts: { keys: ['cart:*'], table: 'carts', atomic: true } },
  });
  await untilReady(kask);
});
afterAll(async () => {
  await kask?.stop();
  await cluster?.stop();
});

async function put({ key, value, replaces }: Write): Promise<number> {
  const headers: Record<string, string> = replaces ? { 'if-match': replaces } : { 'if-none-match': '*' };
  return (await send(kask.url(key), { method: 'PUT', headers, body: value })).status;
}

/** "After a 504" in docs/use/conditional-writes.md. Resolves with whether the key has the value of the write. */
function followRecipe(write: Write): Promise<boolean> {
  return eventually(async () => {
    const repeated = await put(write);
    if (repeated === 201) return true;
    expect(repeated).toBe(412);
    const { status, headers, body } = await send(kask.url(write.key));
    expect([200, 404]).toContain(status);
    expect(headers.get('etag') ?? undefined).not.toBe(write.replaces);
    return body.toString() === write.value;
  }, 120_000);
}

it('a client that follows the page learns the outcome of a write that was accepted, but not committed', async () => {
  await followRecipe({ key: 'cart:updated', value: 'old' });
  const replaces = (await send(kask.url('cart:updated'))).headers.get('etag')!;
  const codfw = cluster.nodes[2]!;
  await cluster.terminate(codfw);
  // A node that still considers codfw alive would commit in eqiad.
  let attempts = 0;
  const create = await eventually(async () => {
    const write = { key: `cart:created${attempts++}`, value: 'mine' };
    expect([await put(write), (await send(kask.url(write.key))).status]).toEqual([504, 404]);
    return write;
  }, 120_000);
  const update = { key: 'cart:updated', value: 'mine', replaces };
  expect(await put(update)).toBe(504);

  await cluster.restart(codfw);
  for (const write of [create, update]) {
    expect(await followRecipe(write)).toBe(true);
    expect(await followRecipe({ ...write, value: 'of another client' })).toBe(false);
  }
});
