// Times Express pages with the Node.js client of a baseline and of this checkout, on one Kask with the
// embedded store. MemoryStore shows the share of Express and of the load generator.
// Usage: npm run --silent build && npx tsx bench/express-page.ts BASELINE [PAGES]
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { program } from 'commander';
import express from 'express';
import session, { MemoryStore, type Store } from 'express-session';
import type * as ClientModule from '../clients/typescript/src/kask-client.js';
import type * as StoreModule from '../clients/typescript/src/kask-store.js';
import { REPOSITORY } from '../test/harness/repository.js';
import { KaskProcess } from '../test/harness/service/kask.js';
import { temporaryDirectory } from '../test/harness/system/temporary-directory.js';
import { shuffled } from './load.js';
import { median, table } from './report.js';

const SESSION_BYTES = [200, 20_000];
const PAGES = ['unchanged', 'changed', 'new'] as const;
const WARM_UP_PAGES = 200;

async function storeOf(checkout: string, url: string): Promise<Store> {
  const source = path.resolve(checkout, 'clients/typescript/src');
  const { KaskClient } = (await import(`${source}/kask-client.ts`)) as typeof ClientModule;
  const { KaskStore } = (await import(`${source}/kask-store.ts`)) as typeof StoreModule;
  return new KaskStore({ client: new KaskClient({ url }), secret: 'secret' });
}

/** Returns the origin of a new website. */
async function startSite(store: Store): Promise<string> {
  const app = express();
  const cookie = { maxAge: 3_600_000 };
  app.use(session({ store, cookie, secret: 'secret', resave: false, saveUninitialized: false }));
  app.get('/:page/:bytes', ({ session, params }, response) => {
    const text = String(Math.random()).padEnd(Number(params.bytes));
    if (params.page !== 'unchanged') Object.assign(session, { text });
    response.send('page');
  });
  // After an error of the store, the times would be those of another page.
  app.use(((error, _request, _response, _next) =>
    program.error(String(error))) as express.ErrorRequestHandler);
  const server = app.listen(0, '127.0.0.1').unref();
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Reads a page to its end, which express-session sends after the store has answered. */
async function visit(url: string, cookie = ''): Promise<{ ms: number; cookie?: string }> {
  const startedAt = performance.now();
  const [response] = (await once(get(url, { headers: { cookie } }), 'response')) as [IncomingMessage];
  await response.toArray();
  return { ms: performance.now() - startedAt, cookie: response.headers['set-cookie']?.[0]?.split(';')[0] };
}

/** Returns the median time of a page on each site, in milliseconds. The sites take turns at random. */
async function measure(origins: string[], page: string, bytes: number, count: number): Promise<number[]> {
  const sites = await Promise.all(
    origins.map(async (origin) => ({
      url: `${origin}/${page}/${bytes}`,
      cookie: page === 'new' ? '' : (await visit(`${origin}/new/${bytes}`)).cookie,
      times: [] as number[],
    })),
  );
  for (let round = 0; round < WARM_UP_PAGES + count; round++)
    for (const { url, cookie, times } of shuffled(sites)) times.push((await visit(url, cookie)).ms);
  return sites.map(({ times }) => median(times.slice(WARM_UP_PAGES)));
}

program
  .argument('<baseline>', 'a checkout from before the change, with its packages')
  .argument('[pages]', 'the number of pages for each figure', '1000')
  .parse();
const [baseline, count] = program.processedArgs as [string, string];

const kask = await KaskProcess.start({ storage: 'embedded', embedded: { path: temporaryDirectory() } });
try {
  const stores = [baseline, REPOSITORY].map((checkout) => storeOf(checkout, kask.url('')));
  const origins = await Promise.all([new MemoryStore(), ...(await Promise.all(stores))].map(startSite));
  const lines: string[][] = [];
  for (const bytes of SESSION_BYTES)
    for (const page of PAGES) {
      const times = await measure(origins, page, bytes, Number(count));
      const [, before = NaN, after = NaN] = times;
      lines.push([page, String(bytes), ...[...times, after / before].map((each) => each.toFixed(2))]);
    }
  console.log(
    table(['Session', 'Bytes', 'MemoryStore, ms', 'Baseline, ms', 'This, ms', 'This / baseline'], lines),
  );
} finally {
  await kask.stop();
}
