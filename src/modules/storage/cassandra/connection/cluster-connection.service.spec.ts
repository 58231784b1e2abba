import { EventEmitter } from 'node:events';
import type { PinoLogger } from 'nestjs-pino';
import { stub } from '../../../../../test/harness/stub.js';
import { CassandraSettings } from '../../../../config/sections/cassandra-settings.js';
import { Settings } from '../../../../config/settings.js';
import { DatacenterDownError } from '../errors/classification.js';
import { ClusterClient } from './cluster-client.js';
import { ClusterConnectionService } from './cluster-connection.service.js';
import { ClusterSearchService } from './cluster-search.service.js';
import { type ContactPoint, findContactPoints, RETRY_MS } from './contact-points.js';

// These tests need an exact order of events. cluster-connection.service.driver.spec.ts has the real driver.
jest.mock('../statements/session-table.js', () => ({ assertSessionTables: () => Promise.resolve() }));
jest.mock('./contact-points.js', () => ({
  ...jest.requireActual<object>('./contact-points.js'),
  findContactPoints: jest.fn(),
}));

const LOCAL = { address: '127.0.0.1', datacenter: 'eqiad', cluster: 'sessions' } as ContactPoint;
const REMOTE = { ...LOCAL, address: '127.0.0.2', datacenter: 'codfw' };

class FakeClient extends EventEmitter {
  readonly datacenter = 'eqiad';
  readonly up = new Set([LOCAL, REMOTE]);
  nodes = () => [LOCAL, REMOTE];
  members = (datacenter?: string) =>
    [...this.up].filter((node) => !datacenter || node.datacenter === datacenter);
  isUndiscoveredNode = () => true;
  execute = () => Promise.resolve();
  close = jest.fn(() => Promise.resolve(this.up.forEach((node) => this.lose(node))));

  lose(node: ContactPoint): void {
    this.up.delete(node);
    this.emit('memberDown', node);
  }

  regain(node: ContactPoint): void {
    this.up.add(node);
    this.emit('memberUp', node);
  }
}

const find = jest.mocked(findContactPoints);
const pass = (ms: number) => jest.advanceTimersByTimeAsync(ms);
let client: FakeClient;
let open: jest.SpyInstance;
let logger: Record<'debug' | 'info' | 'warn' | 'error', jest.Mock>;
let connection: ClusterConnectionService;

beforeEach(() => {
  jest.useFakeTimers();
  client = new FakeClient();
  find.mockReset().mockResolvedValue({ contacts: [REMOTE], addresses: [] });
  open = jest.spyOn(ClusterClient, 'open').mockResolvedValue(stub<ClusterClient>(client));
  logger = { debug: jest.fn(), info: jest.fn(), warn: jest.fn(), error: jest.fn() };
  const cassandra = Object.assign(new CassandraSettings(), { local_dc: 'eqiad' });
  const settings = Object.assign(new Settings(), { cassandra });
  const pino = stub<PinoLogger>({ logger });
  connection = new ClusterConnectionService(new ClusterSearchService(settings, pino), settings, pino);
});
afterEach(() => jest.restoreAllMocks().useRealTimers());

it('prefers a local contact point', async () => {
  find.mockResolvedValue({ contacts: [REMOTE, LOCAL], addresses: [] });
  await connection.onModuleInit();
  expect(open.mock.calls).toMatchObject([[{}, { contact: LOCAL }]]);
});

it('closes a client without members, and does not use it', async () => {
  client.up.clear();
  await connection.onModuleInit();
  expect(() => connection.localDatacenter()).toThrow('not connected to Cassandra');
  expect(client.close).toHaveBeenCalled();
});

describe('once connected', () => {
  beforeEach(async () => {
    await connection.onModuleInit();
    find.mockClear();
  });

  it('does not search while a local node is connected', () => {
    const timers = jest.getTimerCount();
    client.lose(REMOTE);
    expect(jest.getTimerCount()).toBe(timers);
  });

  it('does not log a left-over row of system.peers as a node that is down', () => {
    client.emit('hostDown', { address: '127.0.0.3' });
    expect(logger.warn).not.toHaveBeenCalled();
  });

  it('logs a node that goes down, and its return', () => {
    client.emit('hostDown', REMOTE);
    client.emit('hostUp', REMOTE);
    const node = REMOTE.address;
    expect(logger.warn).toHaveBeenLastCalledWith({
      msg: 'Cassandra node is down',
      node,
      datacenter: 'codfw',
    });
    expect(logger.info).toHaveBeenLastCalledWith({ msg: 'Cassandra node is up', node });
  });

  it('gives a waiting request the client as soon as a node has reconnected', async () => {
    const onClient = jest.fn();
    await pass(10_000);
    client.lose(LOCAL);
    void connection.clientFor('eqiad', Infinity).then(onClient);
    client.regain(LOCAL);
    await pass(0);
    expect(onClient).toHaveBeenCalledWith(client);
  });

  it('stops its search at shutdown', async () => {
    client.lose(LOCAL);
    await connection.onApplicationShutdown();
    await pass(10_000);
    expect(find).not.toHaveBeenCalled();
  });

  it('has one search for the local nodes, whatever the remote ones do', async () => {
    client.lose(LOCAL);
    client.lose(REMOTE);
    client.regain(REMOTE);
    await pass(RETRY_MS);
    expect(find).toHaveBeenCalledTimes(1);
  });

  it('does not replace a client that has remote connections for a remote contact point', async () => {
    client.lose(LOCAL);
    await pass(RETRY_MS);
    expect(open).toHaveBeenCalledTimes(1);
  });

  it('logs no error if the driver reconnects before the search', async () => {
    client.lose(LOCAL);
    client.regain(LOCAL);
    await pass(RETRY_MS);
    expect(logger.error).not.toHaveBeenCalled();
  });

  it('logs a failed search once for each local outage', async () => {
    for (const outages of [1, 2]) {
      client.lose(LOCAL);
      await pass(10_000);
      client.lose(REMOTE);
      client.regain(REMOTE);
      await pass(10_000);
      expect(logger.error).toHaveBeenCalledTimes(outages);
      client.regain(LOCAL);
    }
  });

  it('waits for a remote node to which only the replaced client was connected', async () => {
    const next = new FakeClient();
    next.lose(REMOTE);
    open.mockResolvedValue(next);
    find.mockResolvedValue({ contacts: [LOCAL], addresses: [] });
    client.lose(LOCAL);
    await pass(RETRY_MS);
    const waiting = connection.clientFor('codfw', Infinity);
    next.regain(REMOTE);
    await expect(waiting).resolves.toBe(next);
    await pass(10_000);
    expect(find).toHaveBeenCalledTimes(1);
  });

  it('does not wait for the local nodes again when a new client reaches only remote ones', async () => {
    const next = new FakeClient();
    next.lose(LOCAL);
    open.mockResolvedValue(next);
    client.lose(LOCAL);
    client.lose(REMOTE);
    await pass(1_000);
    await expect(connection.clientFor('eqiad', performance.now())).rejects.toThrow(DatacenterDownError);
  });
});
