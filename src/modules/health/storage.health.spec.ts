import { HealthIndicatorService } from '@nestjs/terminus';
import type { PinoLogger } from 'nestjs-pino';
import { Gauge } from 'prom-client';
import { stub } from '../../../test/harness/stub.js';
import type { KeyCheckService } from '../storage/encryption/key-check.service.js';
import { StorageError } from '../storage/storage-error.js';
import type { SessionStore } from '../storage/session.store.js';
import { StorageHealthIndicator } from './storage.health.js';

const succeed = (): Promise<void> => Promise.resolve();
const failWith = (reason: string) => () => Promise.reject(new StorageError('unavailable', reason));

describe('StorageHealthIndicator', () => {
  const store = { probe: jest.fn(succeed) };
  const keyCheck = stub<KeyCheckService>({ probe: succeed });
  let lines: object[];
  let up: Gauge;
  let failure: Gauge<'reason'>;
  let probe: StorageHealthIndicator;

  beforeEach(() => {
    jest.useFakeTimers();
    store.probe.mockClear().mockImplementation(succeed);
    lines = [];
    up = new Gauge({ name: 'up', help: 'Up', registers: [] });
    failure = new Gauge({ name: 'failure', help: 'Failure', labelNames: ['reason'], registers: [] });
    const logger = stub<PinoLogger>({
      info: (line) => lines.push(line as object),
      warn: jest.fn(),
      error: (line) => lines.push({ ...(line as object), isError: true }),
    });
    const indicators = new HealthIndicatorService();
    probe = new StorageHealthIndicator(stub<SessionStore>(store), keyCheck, up, failure, logger, indicators);
  });
  afterEach(() => {
    probe.onApplicationShutdown();
    jest.useRealTimers();
  });

  const isUpInMetrics = async () => (await up.get()).values[0]?.value;

  it('knows the state after the start, with the cause of a failure', async () => {
    expect(probe.state).toEqual({ up: false, reason: 'storage has not answered yet' });
    await probe.onApplicationBootstrap();
    expect(probe.state).toEqual({ up: true });
    probe.onApplicationShutdown();

    const error = new StorageError('unavailable', 'away', { cause: new Error('node 1 refused') });
    store.probe.mockRejectedValue(error);
    const other = new StorageHealthIndicator(
      stub<SessionStore>(store),
      keyCheck,
      up,
      failure,
      stub<PinoLogger>({
        error: jest.fn(),
      }),
      new HealthIndicatorService(),
    );
    await other.onApplicationBootstrap();
    expect(other.state).toEqual({ up: false, reason: 'away: node 1 refused' });
    other.onApplicationShutdown();
  });

  it('does not delay the start if the storage hangs', async () => {
    store.probe.mockReturnValue(new Promise(() => undefined));
    const started = probe.onApplicationBootstrap();
    await jest.advanceTimersByTimeAsync(900);
    await started;
    expect(probe.state.up).toBe(false);
  });

  it('probes once a second, and never twice at the same time', async () => {
    await probe.onApplicationBootstrap();
    await jest.advanceTimersByTimeAsync(10_000);
    expect(store.probe).toHaveBeenCalledTimes(11);
    store.probe.mockImplementation(() => new Promise((resolve) => setTimeout(resolve, 2_400)));
    await jest.advanceTimersByTimeAsync(60_000);
    expect(store.probe).toHaveBeenCalledTimes(11 + 20);
    expect(probe.state.up).toBe(true);
  });

  it('is down after three failures in a row, and up after two successes', async () => {
    await probe.onApplicationBootstrap();
    let states = '';
    for (const result of 'ffsffsffffsfss') {
      store.probe.mockImplementation(result === 'f' ? failWith('away') : succeed);
      await jest.advanceTimersByTimeAsync(1_000);
      states += probe.state.up ? 'u' : 'd';
      expect(await isUpInMetrics()).toBe(result === 'f' ? 0 : 1);
    }
    expect(states).toBe('uuuuuuuudddddu');
  });

  it('exports the reason of the last probe without its cause, until a probe succeeds', async () => {
    const reasons = async () => (await failure.get()).values;
    store.probe.mockImplementation(failWith('away'));
    await probe.onApplicationBootstrap();
    store.probe.mockRejectedValue(new StorageError('unavailable', 'no table', { cause: new Error('a.b') }));
    await jest.advanceTimersByTimeAsync(1_000);
    expect(await reasons()).toEqual([{ labels: { reason: 'no table' }, value: 1 }]);
    store.probe.mockImplementation(succeed);
    await jest.advanceTimersByTimeAsync(1_000);
    expect(await reasons()).toEqual([{ labels: { reason: '' }, value: 0 }]);
  });

  it('never goes down because the storage is slow, and does not come up either', async () => {
    await probe.onApplicationBootstrap();
    const results = {
      s: succeed,
      f: failWith('away'),
      t: () => Promise.reject(new StorageError('timeout', 'late')),
    };
    let states = '';
    for (const result of 'tttttsftftfttss') {
      store.probe.mockImplementation(results[result as keyof typeof results]);
      await jest.advanceTimersByTimeAsync(1_000);
      states += probe.state.up ? 'u' : 'd';
      expect(await isUpInMetrics()).toBe(result === 's' ? 1 : 0);
    }
    expect(states).toBe('uuuuuuuuuuddddu');
  });

  it('logs the begin and the end of an outage, and repeats it once a minute', async () => {
    await probe.onApplicationBootstrap();
    expect(lines).toEqual([]);
    store.probe.mockImplementation(failWith('away'));
    await jest.advanceTimersByTimeAsync(152_000);
    expect(lines).toEqual(Array(3).fill({ msg: 'storage does not serve', reason: 'away', isError: true }));
    store.probe.mockImplementation(succeed);
    await jest.advanceTimersByTimeAsync(5_000);
    expect(lines.slice(3)).toEqual([{ msg: 'storage serves again' }]);
  });

  describe('while the storage is slow at the start', () => {
    const waiting = { msg: 'waiting for the storage', reason: 'late' };
    beforeEach(async () => {
      store.probe.mockRejectedValue(new StorageError('timeout', 'late'));
      await probe.onApplicationBootstrap();
    });

    it('is not ready, but logs no error', async () => {
      await jest.advanceTimersByTimeAsync(20_000);
      expect(probe.state.up).toBe(false);
      store.probe.mockImplementation(succeed);
      await jest.advanceTimersByTimeAsync(60_000);
      expect(lines).toEqual([waiting, { msg: 'storage serves again' }]);
    });

    it('logs an error after 30 seconds', async () => {
      await jest.advanceTimersByTimeAsync(31_000);
      expect(lines).toEqual([waiting, { msg: 'storage does not serve', reason: 'late', isError: true }]);
    });

    it('logs another failure as an error at once', async () => {
      store.probe.mockImplementation(failWith('no table'));
      await jest.advanceTimersByTimeAsync(1_000);
      expect(lines).toEqual([waiting, { msg: 'storage does not serve', reason: 'no table', isError: true }]);
    });
  });

  it('logs a new reason soon, but at most six times a minute', async () => {
    await probe.onApplicationBootstrap();
    store.probe.mockImplementation(failWith('away'));
    await jest.advanceTimersByTimeAsync(3_000);
    store.probe.mockImplementation(failWith('no table'));
    await jest.advanceTimersByTimeAsync(30_000);
    expect(lines).toMatchObject([{ reason: 'away' }, { reason: 'no table' }]);

    let probes = 0;
    store.probe.mockImplementation(() => failWith(`reason ${++probes}`)());
    await jest.advanceTimersByTimeAsync(60_000);
    expect(lines.length).toBeLessThanOrEqual(2 + 6);
  });
});
