import { createHash } from 'node:crypto';
import { KaskProcess } from '../../harness/service/kask.js';
import { type ClientResult, coreClient, MediaWiki } from '../../harness/mediawiki/mediawiki.js';

jest.setTimeout(120_000);

const ALL_BYTES = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
/** Size of the largest value in MediaWiki's own tests. */
const LARGE = 'kask'.repeat(2_129_920 / 4);

/** Keys of MediaWiki, of extensions, and with special characters of URLs. */
const KEYS = [
  'testwiki:MWSession:g1mvh4akca3ajnqr21fb70suul3peqlj',
  'global:session:centralauth:0123456789abcdef0123456789abcdef',
  'global:echo:seen:alert:time:1',
  `Parser's_"broken"_+_(page)_&_grill`,
  'testwiki:MWSession:x:lock',
  'a/b?c#d%2Fe%zz f\\g;h=i,j@k$l!m*n~o..p',
  'Füchse_und_狐_🦊',
];

/** Strings are encoded as {"base64": …}. `false` is missing because the client returns it for absent keys. */
const VALUES: unknown[] = [
  bytes('Ada Lovelace'),
  bytes(''),
  bytes('0'),
  0,
  -1.5,
  null,
  true,
  [],
  { data: { wsUserID: 1, wsUserName: bytes('Žofie "Q" \\ 狐') }, metadata: { expires: null } },
];

const CLIENTS = [
  { writeMethod: 'POST', serialization: 'JSON' },
  { writeMethod: 'PUT', serialization: 'PHP' },
] as const;

let wiki: MediaWiki;
let kask: KaskProcess;

beforeAll(async () => {
  wiki = await MediaWiki.install();
  kask = await KaskProcess.start({ storage: 'embedded' });
}, 300_000);
afterAll(async () => {
  await kask?.stop();
  await wiki?.remove();
});

describe.each(CLIENTS)("MediaWiki's client with $writeMethod and $serialization", (client) => {
  const { writeMethod, serialization } = client;
  const call = (...calls: unknown[][]): Promise<ClientResult[]> =>
    wiki.callClient(coreClient({ url: kask.url(''), ...client }), calls);

  const startOfValue = async (key: string): Promise<string> =>
    (await (await fetch(kask.url(key))).text()).slice(0, serialization.length + 1);

  it('stores, reads and deletes values with all kinds of keys', async () => {
    const value = (key: string) => bytes(`value of ${key}`);
    const reads = KEYS.map((key) => ['get', key]);
    const writes = KEYS.map((key) => ['set', key, value(key)]);
    expect(await call(...reads)).toEqual(KEYS.map(() => done(false)));
    expect(await call(...writes)).toEqual(KEYS.map(() => done(true)));
    expect(await call(...reads)).toEqual(KEYS.map((key) => done(value(key))));
    for (const key of KEYS) expect(await startOfValue(key)).toBe(`${serialization}.`);
    expect(await call(...KEYS.map((key) => ['delete', key]))).toEqual(KEYS.map(() => done(true)));
    expect(await call(...reads)).toEqual(KEYS.map(() => done(false)));
    for (const key of KEYS) expect((await fetch(kask.url(key))).status).toBe(404);
  });

  it('returns all kinds of values unchanged', async () => {
    const key = 'testwiki:MWSession:value';
    const calls = VALUES.flatMap((value) => [
      ['set', key, value],
      ['get', key],
    ]);
    expect(await call(...calls)).toEqual(VALUES.flatMap((value) => [done(true), done(value)]));
  });

  it('stores a large value, and a short one after it', async () => {
    const key = 'testwiki:MWSession:large';
    const get = ['get', key];
    const results = await call(['set', key, bytes(LARGE)], get, ['set', key, bytes('short')], get);
    expect(results).toEqual([done(true), done(digest(LARGE)), done(true), done(bytes('short'))]);
  });

  it('stores binary values if the serialization supports them', async () => {
    const key = 'testwiki:MWSession:binary';
    const [, written, read] = await call(['delete', key], ['set', key, bytes(ALL_BYTES)], ['get', key]);
    // The client cannot encode them as JSON.
    const refused = { refused: expect.stringContaining('body could not be encoded') };
    expect(written).toEqual(serialization === 'PHP' ? done(true) : refused);
    expect(read).toEqual(done(serialization === 'PHP' ? bytes(ALL_BYTES) : false));
  });

  it('reads, writes and deletes several keys at once', async () => {
    const values = Object.fromEntries(KEYS.map((key, index) => [key, index]));
    const calls = [
      ['setMulti', values],
      ['getMulti', [...KEYS, 'missing']],
      ['deleteMulti', KEYS],
      ['getMulti', KEYS],
    ];
    expect(await call(...calls)).toEqual([done(true), done(values), done(true), done([])]);
  });

  it('supports add, incrWithInit, lock and changeTTL', async () => {
    const key = `testwiki:counter:${writeMethod}:${serialization}`;
    const added = await call(['add', key, 1], ['add', key, 2], ['incrWithInit', key, 0, 5, 1], ['get', key]);
    expect(added).toEqual([done(true), done(false), done(6), done(6)]);
    const locked = await call(['lock', key], ['get', `${key}:lock`], ['unlock', key], ['get', `${key}:lock`]);
    expect(locked).toEqual([done(true), done(1), done(true), done(false)]);
    expect(await call(['changeTTL', key, 60], ['get', key])).toEqual([done(true), done(6)]);
  });
});

function bytes(value: string | Buffer): { base64: string } {
  return { base64: Buffer.from(value).toString('base64') };
}

/** The form of a long result. */
function digest(value: string): { bytes: number; sha256: string } {
  return { bytes: value.length, sha256: createHash('sha256').update(value).digest('hex') };
}

/** The result of a successful call. */
function done(result: unknown): ClientResult {
  return { result, error: 0 };
}
