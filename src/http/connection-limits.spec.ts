import { ConnectionLimits, type LimitedConnection } from './connection-limits.js';

class FakeConnection implements LimitedConnection {
  isBusy = false;
  idleSince = performance.now();
  isClosed = false;

  constructor(readonly address: string | undefined = '10.0.0.1') {}

  close(): void {
    this.isClosed = true;
  }
}

/** Opens `count` connections, from each of the addresses in turn. */
function open(limits: ConnectionLimits, count: number, ...addresses: string[]): FakeConnection[] {
  return Array.from({ length: count }, (_, i) => {
    const connection = new FakeConnection(addresses[i % addresses.length]);
    expect(limits.admit(connection)).toBe(true);
    return connection;
  });
}

const closed = (connections: FakeConnection[]): number[] =>
  connections.flatMap(({ isClosed }, i) => (isClosed ? [i] : []));

describe('the total limit', () => {
  it('closes the connection whose last request is the longest ago', () => {
    const limits = new ConnectionLimits(3);
    const connections = open(limits, 3);
    connections[0]!.idleSince = Infinity;
    open(limits, 1);
    expect(closed(connections)).toEqual([1]);
    open(limits, 1);
    expect(closed(connections)).toEqual([1, 2]);
  });

  it('spares busy connections, and refuses new ones if all are busy', () => {
    const limits = new ConnectionLimits(3);
    const connections = open(limits, 3);
    connections[0]!.isBusy = connections[1]!.isBusy = true;
    connections.push(...open(limits, 1));
    expect(closed(connections)).toEqual([2]);
    connections[3]!.isBusy = true;
    expect(limits.admit(new FakeConnection())).toBe(false);
    expect(closed(connections)).toEqual([2]);
    limits.remove(connections[0]!);
    expect(limits.admit(new FakeConnection())).toBe(true);
  });

  it('compares 64 connections for each new one, and all in turn', () => {
    const limits = new ConnectionLimits(6_400);
    const checked: number[] = [];
    open(limits, 6_400).forEach((each, i) =>
      Object.defineProperty(each, 'isBusy', { get: () => checked.push(i) > 0 }),
    );
    expect(limits.admit(new FakeConnection())).toBe(false);
    expect(checked).toHaveLength(64);
    for (let i = 1; i < 100; i++) limits.admit(new FakeConnection());
    expect(new Set(checked).size).toBe(6_400);
  });
});

describe('the limit for each address', () => {
  it('closes a connection from the same address', () => {
    const limits = new ConnectionLimits(100, 2);
    const connections = open(limits, 4, '10.0.0.1', '10.0.0.2');
    open(limits, 1, '10.0.0.2');
    expect(closed(connections)).toEqual([1]);
  });

  it.each(['127.0.0.1', '127.1.2.3', '::1', '::ffff:127.0.0.1'])('does not apply to %s', (address) => {
    expect(closed(open(new ConnectionLimits(100, 2), 5, address))).toEqual([]);
  });

  it('does not count closed connections', () => {
    const limits = new ConnectionLimits(100, 2);
    for (let i = 0; i < 10; i++) for (const each of open(limits, 2)) limits.remove(each);
    expect(closed(open(limits, 2))).toEqual([]);
  });

  it('holds when the only connection of an address is replaced, at either limit', () => {
    const single = open(new ConnectionLimits(100, 1), 10, '10.0.0.1');
    expect(single.filter(({ isClosed }) => !isClosed)).toHaveLength(1);
    const limits = new ConnectionLimits(2, 2);
    const connections = [...open(limits, 2, '10.0.0.1', '10.0.0.2'), ...open(limits, 3, '10.0.0.1')];
    expect(connections.filter(({ isClosed }) => !isClosed)).toHaveLength(2);
  });
});
