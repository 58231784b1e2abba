// A website in Express with sessions in Kask, which has the pages of php-website.php. The argument is a
// `SiteSettings` in JSON, and the body of a request has the actions of its page. Prints its origin.
import { readFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import express, { type NextFunction, type Request, type Response } from 'express';
import session from 'express-session';
import { KaskClient, KaskUnavailable } from '../../../clients/typescript/src/kask-client.js';
import { KaskStore } from '../../../clients/typescript/src/kask-store.js';
import type { Action } from './php-website.js';
import type { SiteSettings } from './sites.js';
import { WEB_USER } from './web-host.js';

const { kaskUrl, client, lifetimeMinutes, gatePort } = JSON.parse(process.argv[2]!) as SiteSettings;
// Only now, because the repository can be in a directory that only root can enter.
process.setgid!(WEB_USER);
process.setuid!(WEB_USER);

const { ca, cert, key, timeoutMs } = client;
const tls = { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
const store = new KaskStore({ client: new KaskClient({ url: kaskUrl, tls, timeoutMs }), secret: 'old' });
const cookie = { maxAge: lifetimeMinutes * 60_000 };

const call = ({ session }: Request, method: 'save' | 'regenerate' | 'destroy') =>
  promisify((done: (error: unknown) => void) => void session[method](done))();
const save = (request: Request, data: object) => (
  Object.assign(request.session, data),
  call(request, 'save')
);

const ACTIONS: Partial<Record<Action, (request: Request) => Promise<unknown>>> = {
  pause: async () => (await fetch(`http://127.0.0.1:${gatePort}/`)).text(),
  flash: (request) => save(request, { flash: 'Saved' }),
  'new-id': (request) => call(request, 'regenerate'),
  'log-in': (request) => save(request, { user: 'Ada' }),
  buy: (request) => save(request, { cart: '1' }),
  destroy: (request) => call(request, 'destroy'),
};

const app = express();
app.use(express.json({ type: () => true }));
app.use(session({ store, cookie, secret: 'old', resave: false, saveUninitialized: false }));
app.post('/', async (request, response) => {
  for (const action of (request.body as { actions: Action[] }).actions) await ACTIONS[action]!(request);
  response.send(`user=${request.session?.user ?? ''}`);
});
app.use((error: unknown, _request: Request, response: Response, next: NextFunction) => {
  if (error instanceof KaskUnavailable && !response.headersSent) response.sendStatus(503);
  else next(error);
});
const server = app.listen(0, '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
});
