import { Controller, Delete, Get, Post } from '@nestjs/common';
import { ServedOn } from '../../../src/http/routes/served-on.decorator.js';
import { Requires } from '../../../src/modules/access/access.decorators.js';
import { forwardedAs } from '../../harness/http/forwarded-certificate.js';
import { exchange, type RawRequest } from '../../harness/http/raw-http.js';
import { Application } from '../../harness/service/application.js';

@Controller()
@Requires('metrics')
class WidgetsController {
  @Get('undeclared')
  undeclared(): void {}

  @Get(['managed', 'managed/:id'])
  @ServedOn('management')
  managed(): void {}

  @Delete('managed/:id')
  undeclaredMethod(): void {}

  @Get('moving')
  @ServedOn('management-or-main')
  moving(): void {}

  @Get('both')
  @ServedOn('both')
  both(): void {}

  @Post('parsing')
  @ServedOn('both')
  @Requires('write')
  parsing(): void {}

  @Post('ignoring')
  @ServedOn('both', { ignoresBody: true })
  ignoring(): void {}
}

const management = { listen_address: '127.0.0.1', listen_port: 0 };
let kask: Application;

async function start(settings: object): Promise<void> {
  kask = await Application.start(settings, { controllers: [WidgetsController] });
}

/** Returns the status on the main port, and then that on the management port. */
function statuses(request: RawRequest): Promise<number[]> {
  return Promise.all(
    [kask.origin, kask.management].map(async (origin) => (await exchange(origin, request)).status),
  );
}

describe('with a management port', () => {
  beforeAll(() => start({ management }));

  it.each([
    ['GET', '/undeclared', [200, 404]],
    ['PUT', '/undeclared', [405, 404]],
    ['GET', '/managed', [404, 200]],
    ['HEAD', '/managed', [404, 200]],
    ['PUT', '/managed', [404, 405]],
    ['GET', '/managed/1', [405, 200]],
    ['DELETE', '/managed/1', [200, 404]],
    ['GET', '/moving', [404, 200]],
    ['PUT', '/moving', [404, 405]],
    ['GET', '/both', [200, 200]],
    ['PUT', '/both', [405, 405]],
  ])('%s %s gets %j on the main and the management port', async (method, target, expected) => {
    expect(await statuses({ method, target })).toEqual(expected);
  });

  it('only a route with ignoresBody accepts malformed JSON', async () => {
    const request = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: '{' };
    expect(await statuses({ ...request, target: '/parsing' })).toEqual([400, 400]);
    expect(await statuses({ ...request, target: '/ignoring' })).toEqual([201, 201]);
  });
});

it('without a management port, the main port serves all routes but those for management only', async () => {
  await start({});
  for (const path of ['/undeclared', '/moving', '/both']) await kask.http.get(path).expect(200);
  await kask.http.get('/managed').expect(404);
});

it('with the base URI /, a declared path is a key only if the main port can never serve it', async () => {
  await start({ management, base_uri: '/' });
  const put = (target: string) => statuses({ method: 'PUT', target, body: 'value' });
  expect(await put('/moving')).toEqual([404, 405]);
  expect(await put('/both')).toEqual([405, 405]);
  expect(await put('/managed')).toEqual([201, 404]);
  await kask.http.get('/managed').expect(200, Buffer.from('value'));
});

it('logs a successful request only if its route has no declaration', async () => {
  await start({ management, log_level: 'debug' });
  for (const target of ['/managed', '/moving', '/both', '/undeclared']) await statuses({ target });
  await kask.waitForLog(({ route }) => route === '/undeclared');
  expect(kask.logs().filter(({ status }) => status === 200)).toMatchObject([{ route: '/undeclared' }]);
});

describe('with authentication, the management port', () => {
  beforeAll(() => start({ management, authorization: { clients: { 'spiffe://a/b': { may: ['write'] } } } }));

  it('grants the permission metrics to a stranger', async () => {
    expect(await statuses({ target: '/both' })).toEqual([401, 200]);
  });

  it('grants no other permission, whichever identity a client claims', async () => {
    const headers = { 'x-forwarded-client-cert': forwardedAs('spiffe://a/b') };
    expect(await statuses({ method: 'POST', target: '/parsing', headers })).toEqual([201, 403]);
  });
});
