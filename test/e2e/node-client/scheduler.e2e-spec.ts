import { AsyncLocalStorage } from 'node:async_hooks';
import * as fc from 'fast-check';
import { KaskUnavailable } from '../../../clients/typescript/src/errors.js';
import type { KaskRequest } from '../../../clients/typescript/src/responses.js';
import { Scheduler } from '../../../clients/typescript/src/scheduler.js';

type Method = KaskRequest['method'];

/** A request on a simulated pool. The test decides when it connects, and when it gets its response. */
interface Request {
  method: Method;
  state: 'waiting' | 'connecting' | 'sent' | 'ended';
  /** `answered`, or the error. */
  outcome?: unknown;
  connect(): void;
  answer(): void;
  refuse(): void;
}

const TIMEOUT_MS = 3_000;
const CONNECT_TIMEOUT_MS = 1_200;

let scheduler: Scheduler;
let requests: Request[];
let idle: number;
let opened: number;

function reset(): void {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] });
  [requests, idle, opened] = [[], 0, 0];
  scheduler = new Scheduler(() => idle > 0);
}
beforeEach(reset);
afterEach(() => jest.useRealTimers());

function call(method: Method = 'GET', timeoutMs = TIMEOUT_MS): Request {
  const request: Request = { method, state: 'waiting', connect() {}, answer() {}, refuse() {} };
  const endsAt = performance.now() + timeoutMs;
  const send = (onConnected: () => void): Promise<string> =>
    new Promise((resolve, reject) => {
      const failIn = (state: string) => (): void => {
        if (request.state !== state) return;
        request.state = 'ended';
        reject(new KaskUnavailable(`${method} failed: timeout when ${state}`, false));
      };
      request.state = idle > 0 ? 'sent' : 'connecting';
      if (idle > 0) idle--;
      else opened++;
      const leftMs = endsAt - performance.now();
      setTimeout(failIn('connecting'), Math.min(CONNECT_TIMEOUT_MS, leftMs));
      setTimeout(failIn('sent'), leftMs);
      request.connect = () => ((request.state = 'sent'), onConnected());
      request.refuse = () => reject(new KaskUnavailable(`${method} failed: ECONNREFUSED`, false));
      request.answer = () => ((request.state = 'ended'), idle++, resolve('answered'));
    });
  const record = (outcome: unknown): void => void Object.assign(request, { outcome, state: 'ended' });
  scheduler.run({ method, endsAt, send }).then(record, record);
  requests.push(request);
  return request;
}

const calls = (count: number, method?: Method): Request[] =>
  Array.from({ length: count }, () => call(method));
const inState = (state: Request['state']): Request[] => requests.filter((each) => each.state === state);
const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Lets time pass in steps, and runs `onStep` before each. */
async function pass(ms: number, onStep?: () => unknown, stepMs = 10): Promise<void> {
  for (let left = ms; left > 0; left -= stepMs) {
    onStep?.();
    await settle();
    jest.advanceTimersByTime(stepMs);
    await settle();
  }
}

function connectAll(): void {
  for (const request of inState('connecting')) request.connect();
}

function serveAll(): void {
  for (const request of inState('sent')) request.answer();
  connectAll();
}

/** Returns a request that occupies the only connection, while no further handshake may start. */
function blockPool(): Request {
  idle = 1;
  const holder = call('GET', 60_000);
  calls(16, 'DELETE');
  return holder;
}

describe('the handshakes of a KaskClient', () => {
  it('are at most 8 at a time, and 8 more for deletes', () => {
    calls(100);
    expect(opened).toBe(8);
    calls(100, 'DELETE');
    expect(opened).toBe(16);
  });

  it('are not fewer after a time without calls', () => {
    jest.advanceTimersByTime(60_000);
    calls(100);
    expect(opened).toBe(8);
  });

  it('stay few in a long pause, in which each call fails by its timeout', async () => {
    const load = () => [call(), call('PUT'), call('DELETE')];
    await pass(20_000, load, 50);
    expect(opened).toBeLessThanOrEqual(16 + 4 * Math.ceil(20_000 / CONNECT_TIMEOUT_MS));
    expect(requests.slice(0, (3 * 17_000) / 50).filter(({ outcome }) => !outcome)).toEqual([]);
  });

  it('stay few in a pause if calls time out sooner than a silence is noticed', async () => {
    await pass(1_000, () => [call('GET', 200), call('GET', 200)]);
    expect(inState('connecting')).toHaveLength(2);
  });

  it('are not fewer while connections are refused, so that calls fail at once', async () => {
    const refuseAll = () => inState('connecting').forEach((request) => request.refuse());
    await pass(2_000, () => (refuseAll(), calls(6)));
    expect(inState('waiting')).toEqual([]);
  });

  it('start for the call with the most time left', async () => {
    calls(8);
    const [older, newer] = [call('GET', 2_000), call()];
    requests[0]?.connect();
    await settle();
    expect([older.state, newer.state]).toEqual(['waiting', 'connecting']);
  });

  it('continue beside those that hang at a silent process, up to 64', () => {
    for (let round = 0; round < 100; round++) {
      call('DELETE');
      const second = call('DELETE');
      if (second.state === 'connecting') second.connect();
    }
    expect([inState('sent').length, inState('connecting').length]).toEqual([63, 64]);
  });
});

describe('the pool of a KaskClient', () => {
  it.each<Method>(['GET', 'DELETE'])('serves a burst of %s on 33 connections', async (method) => {
    calls(4_000, method);
    await pass(150, serveAll, 1);
    expect(requests.filter(({ outcome }) => outcome !== 'answered')).toEqual([]);
    expect(opened).toBe(33);
  });

  it('does not grow with each new call while it works off a backlog', async () => {
    calls(2_000);
    await pass(40, () => (serveAll(), call()), 1);
    expect(opened).toBe(32);
  });

  /** Completes each handshake and each response after a time. With `closes`, no connection is kept. */
  function serveAfter({ connectMs = 0, responseMs = 0, closes = false }): () => void {
    const since = new Map<Request, number>();
    const isDue = (request: Request, ms: number): boolean => {
      if (!since.has(request)) since.set(request, performance.now());
      return performance.now() - since.get(request)! >= ms && since.delete(request);
    };
    return () => {
      for (const request of inState('connecting')) if (isDue(request, connectMs)) request.connect();
      for (const request of inState('sent')) {
        if (!isDue(request, responseMs)) continue;
        request.answer();
        if (closes) idle--;
      }
    };
  }
  const failed = () => requests.filter(({ outcome }) => outcome instanceof Error).length;

  it.each([
    [250, 10, 0],
    [250, 0, 400],
    [1_000, 3, 0],
    [1_000, 0, 300],
  ])(
    'fails no call if responses take %d ms, with %d calls a step and a burst of %d',
    async (responseMs, perStep, burst) => {
      const serve = serveAfter({ responseMs });
      calls(burst);
      await pass(2_000, () => (serve(), calls(perStep)));
      await pass(TIMEOUT_MS, serve);
      expect(failed()).toBe(0);
    },
  );

  it('works off a backlog while slow storage answers many calls, but fewer than arrive', async () => {
    const serve = serveAfter({ responseMs: 150 });
    await pass(1_000, () => (serve(), calls(4)));
    calls(200);
    await pass(1_000, () => (serve(), calls(10)));
    expect(inState('waiting')).toEqual([]);
  });

  it('grows by at most 8 in 50 ms if handshakes are slow too, as without spare CPU time', async () => {
    const serve = serveAfter({ connectMs: 20, responseMs: 150 });
    calls(5_000);
    await pass(1_000, serve, 5);
    expect(opened).toBeLessThanOrEqual(32 + 8 * 20);
  });

  it('keeps up with a distant service that closes each connection', async () => {
    const serve = serveAfter({ connectMs: 100, responseMs: 50, closes: true });
    await pass(4_000, () => (serve(), calls(2)));
    expect([failed(), inState('waiting').length]).toEqual([0, 0]);
  });

  it('sends a burst of deletes to a paused process whose kernel accepts connections', async () => {
    calls(500, 'DELETE');
    await pass(1_000, connectAll);
    expect(inState('sent')).toHaveLength(500);
  });

  it('grows with each new call while it keeps up', async () => {
    await pass(10, () => (inState('sent')[0]?.answer(), calls(8), connectAll()), 1);
    expect(inState('waiting')).toEqual([]);
  });

  it('grows slowly under a backlog for as long as new calls arrive', async () => {
    calls(5_000);
    await pass(500, () => (serveAll(), call()));
    expect(opened).toBe(32 + 10);
  });

  it('sends each delete, but few reads, to a paused process whose kernel accepts connections', async () => {
    await pass(2_000, () => [call('DELETE'), ...calls(5), connectAll()]);
    expect(inState('waiting').filter(({ method }) => method === 'DELETE')).toEqual([]);
    expect(inState('sent').filter(({ method }) => method === 'GET').length).toBeLessThan(160);
  });
});

describe('a free connection of a KaskClient', () => {
  /** Frees the connection again and again, and returns the requests that have got it. */
  async function successorsOf(holder: Request, count: number): Promise<Request[]> {
    const successors: Request[] = [];
    for (let current = holder; successors.length < count; successors.push(current)) {
      current.answer();
      await settle();
      current = inState('sent')[0]!;
    }
    return successors;
  }

  it('goes to the deletes first, and then to the calls that end first', async () => {
    const holder = blockPool();
    const [first, second, urgent, logout] = [call(), call('PUT'), call('GET', 2_000), call('DELETE')];
    expect(await successorsOf(holder, 4)).toEqual([logout, urgent, first, second]);
  });

  it('goes to a page before a delete that has much more time', async () => {
    const holder = blockPool();
    const [bulk, page] = [call('DELETE', 60_000), call()];
    expect(await successorsOf(holder, 2)).toEqual([page, bulk]);
  });

  it('goes last to a call that has too little time left, unless it is a delete', async () => {
    const holder = blockPool();
    const [late, timely, logout] = [call('GET', 50), call(), call('DELETE', 50)];
    expect(await successorsOf(holder, 3)).toEqual([logout, timely, late]);
  });

  it('goes to a call with more time left after a slow response', async () => {
    const holder = blockPool();
    const [, timely] = [call('GET', 1_200), call()];
    await pass(500);
    expect(await successorsOf(holder, 1)).toEqual([timely]);
  });

  it('does not go to a call whose time has run out', async () => {
    idle = 1;
    const late = call('PUT', 0);
    await settle();
    expect([idle, late.outcome]).toMatchObject([1, { outcomeUnknown: false }]);
  });

  it('passes any number of calls that throw', async () => {
    const holder = blockPool();
    const invalid = {
      method: 'PUT',
      endsAt: TIMEOUT_MS,
      send: () => Promise.reject(new TypeError()),
    } as const;
    const failures = Promise.allSettled(Array.from({ length: 50 }, () => scheduler.run(invalid)));
    const next = call('GET', 2 * TIMEOUT_MS);
    expect(await successorsOf(holder, 1)).toEqual([next]);
    await failures;
  });

  it('is used in the asynchronous context of the waiting call', async () => {
    const page = new AsyncLocalStorage<string>();
    const holder = blockPool();
    const send = () => Promise.resolve(page.getStore());
    const seen = page.run('mine', () => scheduler.run({ method: 'GET', endsAt: TIMEOUT_MS, send }));
    holder.answer();
    expect(await seen).toBe('mine');
  });
});

describe('a waiting call of a KaskClient', () => {
  it('fails at its timeout with a known outcome', async () => {
    blockPool();
    const write = call('PUT', 500);
    await pass(490);
    expect(write.state).toBe('waiting');
    await pass(60);
    expect(write.outcome).toMatchObject({ name: 'KaskUnavailable', outcomeUnknown: false });
  });

  it.each([
    [
      'names the failure of the latest attempt to connect',
      false,
      /connection\. Before that, .*ECONNREFUSED$/,
    ],
    ['names no failure that a new connection has followed', true, /waiting for a connection$/],
  ])('%s', async (_, reconnects, message) => {
    const [refused, connected] = calls(100, 'DELETE');
    const write = call('PUT', 200);
    refused!.refuse();
    await settle();
    if (reconnects) connected!.connect();
    await pass(260);
    expect((write.outcome as Error).message).toMatch(message);
  });

  it('never waits beside an idle connection, and leaves no timer', async () => {
    const steps = fc.array(
      fc.tuple(fc.constantFrom('GET', 'DELETE', 'connect', 'answer', 'wait'), fc.nat(40)),
      {
        maxLength: 30,
        size: 'max',
      },
    );
    const property = fc.property(steps, async (all) => {
      reset();
      for (const [step, amount] of all) {
        if (step === 'connect') inState('connecting')[amount % 4]?.connect();
        else if (step === 'answer') for (const request of inState('sent').slice(0, amount)) request.answer();
        else if (step === 'wait') jest.advanceTimersByTime(amount * 20);
        else calls(amount, step);
        await settle();
        expect(Math.min(idle, inState('waiting').length)).toBe(0);
      }
      await pass(TIMEOUT_MS + 500, undefined, 250);
      expect([requests.filter(({ outcome }) => !outcome), jest.getTimerCount()]).toEqual([[], 0]);
    });
    await fc.assert(property, { seed: 1, numRuns: 40 });
  });
});
