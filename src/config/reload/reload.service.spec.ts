import { Gauge } from 'prom-client';
import { stub } from '../../../test/harness/stub.js';
import type { FileWatch } from './file-watch.js';
import { type ReloadedFiles, ReloadService } from './reload.service.js';

let gauge: Gauge<'file'>;
let reloads: ReloadService;

beforeEach(() => {
  jest.useFakeTimers();
  gauge = new Gauge({ name: 'refused', help: 'refused', labelNames: ['file'], registers: [] });
  reloads = new ReloadService(gauge);
});
afterEach(() => jest.useRealTimers());

function follow(label: ReloadedFiles['label'] = 'tls') {
  const poll = jest.fn().mockReturnValue('unchanged');
  const [reload, logRefusal] = [jest.fn(), jest.fn()];
  reloads.follow({ label, watch: stub<FileWatch>({ paths: ['file'], poll }), reload, logRefusal });
  const change = () => {
    poll.mockReturnValueOnce('changed');
    return jest.advanceTimersByTimeAsync(1_000);
  };
  return { poll, reload, logRefusal, change };
}

const refused = async () =>
  Object.fromEntries((await gauge.get()).values.map(({ labels, value }) => [String(labels.file), value]));

describe('ReloadService', () => {
  it('logs each refused change, but a retry only if its faults are different', async () => {
    const { reload, logRefusal, change } = follow();
    reload.mockReturnValue({ faults: ['one'], retrySeconds: 5 });
    await change();
    await change();
    jest.advanceTimersByTime(10_000);
    reload.mockReturnValue({ faults: ['two'], retrySeconds: 5 });
    jest.advanceTimersByTime(10_000);
    expect(reload).toHaveBeenCalledTimes(6);
    expect(logRefusal.mock.calls).toEqual([[['one']], [['one']], [['two']]]);
  });

  it('retries after a minute, but not while the files change, and not after a success', async () => {
    const { poll, reload, change } = follow();
    reload.mockReturnValueOnce({ faults: ['one'] });
    await change();
    jest.advanceTimersByTime(59_000);
    poll.mockReturnValueOnce('changing');
    jest.advanceTimersByTime(1_000);
    expect(await refused()).toEqual({ tls: 1 });
    jest.advanceTimersByTime(1_000);
    expect(await refused()).toEqual({ tls: 0 });
    jest.advanceTimersByTime(600_000);
    expect(reload).toHaveBeenCalledTimes(2);
  });

  it('refuses files after an exception, without its message', async () => {
    const { reload, logRefusal, change } = follow();
    reload.mockImplementation(() => {
      throw new TypeError('a secret');
    });
    await change();
    expect(logRefusal.mock.calls).toEqual([[['the reload failed with TypeError (unknown error)']]]);
    expect(await refused()).toEqual({ tls: 1 });
  });

  it('reports a label for as long as one of its files is refused', async () => {
    const [one, other] = [follow('encryption'), follow('encryption'), follow('log_key')];
    one.reload.mockReturnValueOnce({ faults: ['one'] });
    await one.change();
    await other.change();
    expect(await refused()).toEqual({ encryption: 1, log_key: 0 });
    await one.change();
    expect(await refused()).toEqual({ encryption: 0, log_key: 0 });
  });

  it('stops at the shutdown', async () => {
    const { reload, change } = follow();
    follow();
    reloads.onApplicationShutdown();
    await change();
    expect(reload).not.toHaveBeenCalled();
  });
});
