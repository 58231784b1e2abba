import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { Client } from 'cassandra-driver';
import { register } from 'prom-client';
import request from 'supertest';
import { parse, stringify } from 'yaml';
import { bootstrap } from '../../../src/application.js';
import { SettingsSource } from '../../../src/config/reader/settings-source.js';
import { ServersService } from '../../../src/http/servers.service.js';
import { createLogger } from '../../../src/logging/logger.js';
import { PROTOCOL } from '../../harness/cassandra/node-client.js';
import { eventually } from '../../harness/poll.js';
import {
  sharedCassandra,
  type TestKeyspace,
  uniqueKeyspace,
} from '../../harness/cassandra/shared-cluster.js';
import { KeyFileWriter } from '../../harness/storage/key-file-writer.js';
import { fencesOf } from '../../harness/guides/manual-blocks.js';
import { REPOSITORY } from '../../harness/repository.js';
import { type Pair, type Service, Users } from '../../harness/storage/users-of-two-services.js';
import { temporaryDirectory } from '../../harness/system/temporary-directory.js';

jest.setTimeout(300_000);

const PAGE = readFileSync(path.join(REPOSITORY, 'docs/run/move-sessions.md'), 'utf8');
const FENCES = fencesOf(PAGE);

/** Values of `until`. A process depends only on whether that time has come, so no test waits for it. */
const [PAST, SOON, YEARS_AHEAD] = ['2000-01-01', '9000-01-01', '9999-01-01'];
const DAY_SECONDS = 86_400;

/** The beginnings of the paths of sessions. */
const LOCAL = '/v1/enwiki:MWSession:';
const CENTRAL = '/v1/global:session:centralauth:';
const TOKEN = '/v1/global:centralauth-token:';
const ANONYMOUS = '/anonymous/v1/enwiki:MWSession:';

const OWN_TABLE = `namespaces: { centralauth: { keys: ['global:session:centralauth:*'], table: centralauth.values } }`;
const WITH_TOKENS = OWN_TABLE.replace(']', `, 'global:centralauth-token:*']`);
const FROM_OWN_TABLE = `previous: { table: centralauth.values, until: ${SOON} }`;
const ENCRYPTED = 'encryption: { key_file: /etc/kask/keys }';
const ANONYMOUS_TABLE = 'namespaces: { anonymous: { base_uri: /anonymous/v1/, table: sessions.anonymous } }';

/** What the page does not show of a recipe. Settings are in YAML. */
interface Recipe {
  before: string;
  after: string;
  /** The settings of the move in the other direction. */
  back: string;
  moves: string[];
  stays: string[];
}

const settingsOf = (heading: string): string => FENCES.find((fence) => fence.heading === heading)?.text ?? '';

const RECIPES: Record<string, Recipe> = {
  'A table of its own': {
    before: '{}',
    after: OWN_TABLE,
    back: OWN_TABLE.replace('table: centralauth.values', FROM_OWN_TABLE),
    moves: [CENTRAL],
    stays: [LOCAL],
  },
  'More keys for a table': {
    before: OWN_TABLE,
    after: WITH_TOKENS,
    back: OWN_TABLE.replace(/}$/, `, tokens: { keys: ['global:centralauth-token:*'], ${FROM_OWN_TABLE} } }`),
    moves: [TOKEN],
    stays: [CENTRAL, LOCAL],
  },
  'Another default keyspace or table': {
    before: ANONYMOUS_TABLE.replace('sessions.', ''),
    after: `cassandra: { keyspace: sessions2 }\n${ANONYMOUS_TABLE}`,
    back: `previous: { table: sessions2.values, until: ${SOON} }\n${ANONYMOUS_TABLE}`,
    moves: [LOCAL],
    stays: [ANONYMOUS],
  },
  'Encryption on': {
    before: '{}',
    after: ENCRYPTED,
    back: `previous: { key_file: /etc/kask/keys, until: ${SOON} }`,
    moves: [LOCAL],
    stays: [],
  },
  'A new row secret': {
    before: ENCRYPTED,
    after: 'encryption: { key_file: /etc/kask/keys2 }',
    back: `${ENCRYPTED}\nprevious: { key_file: /etc/kask/keys2, until: ${SOON} }`,
    moves: [LOCAL],
    stays: [],
  },
};

const { hosts, port, datacenter } = sharedCassandra();
const client = new Client({
  contactPoints: hosts,
  protocolOptions: { port, ...PROTOCOL },
  localDataCenter: datacenter,
});
const directory = temporaryDirectory();
const stops = new Map<Service, () => Promise<void>>();
let started = 0;
/** The keyspace `sessions` of the page. */
let first: TestKeyspace;
/** Stands for both `sessions2` and `centralauth`, which no recipe uses together. */
let second: TestKeyspace;

beforeAll(async () => {
  for (const name of ['keys', 'keys2'])
    new KeyFileWriter().write(path.join(directory, name), ['value a', `row ${name}`]);
  first = await uniqueKeyspace(['values', 'anonymous']);
  second = await uniqueKeyspace();
  await client.connect();
});
afterEach(async () => {
  await stopServices();
  for (const table of tables()) await client.execute(`TRUNCATE ${table}`);
});
afterAll(async () => {
  await client.shutdown();
  await first.drop();
  await second.drop();
});

/** Starts the whole application in this process, which takes a fraction of the CPU time of a new one. */
async function startService(yaml: string, until = SOON): Promise<Service> {
  const own = parse(
    yaml
      .replaceAll(/until: [\w:-]+/g, `until: ${until}`)
      .replaceAll(/\bsessions(?=\.)/g, first.name)
      .replaceAll(/\b(sessions2|centralauth(?=\.))/g, second.name)
      .replaceAll('/etc/kask', directory),
  ) as { cassandra?: object };
  const cassandra = { hosts, port, local_dc: datacenter, keyspace: first.name, ...own.cassandra };
  const file = path.join(directory, `config-${started++}.yaml`);
  writeFileSync(file, stringify({ ...own, cassandra, listen_address: '127.0.0.1', listen_port: 0 }));
  const source = new SettingsSource(file, {});
  const { settings } = source.load();
  register.clear();
  const logger = createLogger(settings, { write: () => undefined });
  const app = await bootstrap({ settings, source, log: { logger } });
  const service = request(app.getHttpServer());
  stops.set(service, async () => {
    await app.get(ServersService).drain(0);
    await app.close();
  });
  await eventually(() => service.get('/healthz/ready').expect(200), 60_000);
  return service;
}

async function stopServices(except?: Service): Promise<void> {
  for (const [service, stop] of stops) if (service !== except && stops.delete(service)) await stop();
}

const tables = () => [`${first.name}."values"`, `${first.name}.anonymous`, `${second.name}."values"`];

/** Expires every row with a shorter TTL than this. An expired value is a tombstone with its timestamp. */
async function expireRows(ttlSeconds: number): Promise<void> {
  for (const table of tables()) {
    const select = `SELECT key, value, TTL(value) AS ttl, WRITETIME(value) AS time FROM ${table}`;
    const expire = `DELETE FROM ${table} USING TIMESTAMP ? WHERE key = ?`;
    const { rows } = await client.execute(select);
    for (const { key, time } of rows.filter(({ ttl }) => ttl < ttlSeconds))
      await client.execute(expire, [time, key], { prepare: true });
  }
}

it.each(FENCES)('keeps logins and logouts at each step of "$heading"', async ({ heading }) => {
  const { before, after, back, moves, stays } = RECIPES[heading]!;
  const users = new Users([...moves, ...stays]);
  const old = await startService(before);
  const announced = await startService(settingsOf(heading));
  const postponed = await startService(settingsOf(heading), YEARS_AHEAD);
  const switched = await startService(settingsOf(heading), PAST);
  // Step 6: the users get a longer TTL than ever before, and all other rows expire.
  const finish = async ([moving, outdated]: Pair, yaml: [string, string], days: number): Promise<Service> => {
    await users.stayLoggedIn(moving, days * DAY_SECONDS);
    await stopServices(outdated);
    await expireRows((days - 1) * DAY_SECONDS);
    const pair = [await startService(yaml[0], PAST), await startService(yaml[1])] as const;
    await users.use('step 7', pair);
    expect(await users.kindsFoundBy(outdated)).toEqual(stays);
    return pair[1];
  };

  await users.use('before the move', [old, old]);
  await users.use('step 4', [old, announced]);
  await users.use('going back before until', [announced, old]);
  await users.use('step 4 with a later until', [announced, postponed]);
  await users.use('step 5', [announced, switched]);
  await users.use('going back after until', [switched, postponed]);
  await users.use('continuing with a new until', [postponed, announced]);
  await users.use('step 5 again', [announced, switched]);
  const finished = await finish([switched, old], [settingsOf(heading), after], 5);

  const [announcedBack, switchedBack] = [await startService(back), await startService(back, PAST)];
  await users.use('going back for good, step 4', [finished, announcedBack]);
  await users.use('going back for good, step 5', [announcedBack, switchedBack]);
  await finish([switchedBack, finished], [back, before], 10);
});
