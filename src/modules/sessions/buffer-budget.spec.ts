import { EventEmitter } from 'node:events';
import type { FastifyReply } from 'fastify';
import { Settings } from '../../config/settings.js';
import type { HttpConnections } from '../../http/connections.js';
import { BufferBudget } from './buffer-budget.js';

const KIBIBYTE = 1_024;
const MEBIBYTE = 1_048_576;

describe('BufferBudget', () => {
  let closed: [FastifyReply, string][];
  let budget: BufferBudget;
  beforeEach(() => {
    closed = [];
    const settings = Object.assign(new Settings(), { max_value_bytes: 8 * MEBIBYTE });
    const connections = { of: (request: { connection: unknown }) => request.connection };
    budget = new BufferBudget(settings, connections as unknown as HttpConnections);
  });

  /** A request that waits for its client to send the body or to read the response, or for the storage. */
  function started(msAgo: number, waitsFor: 'body' | 'reader' | 'storage' = 'reader'): FastifyReply {
    const connection = {
      close: (reason: string) => closed.push([reply, reason]),
      failBody: jest.fn(),
      idleSince: performance.now() - msAgo,
    };
    const req = { complete: waitsFor !== 'body', connection };
    const raw = Object.assign(new EventEmitter(), { req, writableEnded: waitsFor === 'reader' });
    const reply = { raw, elapsedTime: 60_000 } as unknown as FastifyReply;
    return reply;
  }

  it('has 16 MiB for small values, and then closes the connection of the slowest client', () => {
    const requests = Array.from({ length: 257 }, () => started(1));
    for (const each of requests) expect(budget.reserve(each, 64 * KIBIBYTE)).toBe(true);
    expect(closed).toEqual([[requests[0], 'slow_reader']]);
  });

  it('refuses a fifth value of the maximum size, but no small one', () => {
    for (let i = 0; i < 4; i++) expect(budget.reserve(started(1), 8 * MEBIBYTE)).toBe(true);
    expect(budget.reserve(started(1), 65 * KIBIBYTE)).toBe(false);
    expect(budget.reserve(started(1), 64 * KIBIBYTE)).toBe(true);
    expect(closed).toEqual([]);
  });

  it('closes the connections of clients that take more than five seconds for a large value if others need room', () => {
    const requests = [started(60_000, 'storage'), started(6_000, 'body'), started(5_500), started(1)];
    for (const each of requests) expect(budget.reserve(each, 8 * MEBIBYTE)).toBe(true);
    expect(budget.reserve(started(1), 12 * MEBIBYTE)).toBe(true);
    expect(closed).toEqual([
      [requests[1], 'slow_request'],
      [requests[2], 'slow_reader'],
    ]);
  });

  it('finds a slow client whose value became large after that of a later request', () => {
    const [later, slow] = [started(1), started(6_000, 'body')];
    for (const each of [later, slow]) expect(budget.reserve(each, 16 * MEBIBYTE)).toBe(true);
    expect(budget.reserve(started(1), 8 * MEBIBYTE)).toBe(true);
    expect(closed).toEqual([[slow, 'slow_request']]);
  });

  it('counts a growing value once, until the end of the response', () => {
    const growing = started(1);
    for (let size = KIBIBYTE; size <= 32 * MEBIBYTE; size *= 2)
      expect(budget.reserve(growing, size)).toBe(true);
    expect(budget.reserve(started(1), 65 * KIBIBYTE)).toBe(false);
    growing.raw.emit('close');
    expect(budget.reserve(started(1), 32 * MEBIBYTE)).toBe(true);
  });

  it('counts the value of a client that has disconnected until the handler ends', () => {
    const storing = started(1, 'storage');
    budget.reserve(storing, 32 * MEBIBYTE);
    storing.raw.emit('close');
    expect(budget.reserve(started(1), 65 * KIBIBYTE)).toBe(false);
    storing.raw.emit('prefinish');
    expect(budget.reserve(started(1), 65 * KIBIBYTE)).toBe(true);
  });

  it('refuses no value of up to 8 KiB while the storage has all the memory', () => {
    for (let i = 0; i < 256; i++) budget.reserve(started(1, 'storage'), 64 * KIBIBYTE);
    expect(budget.reserve(started(1), 9 * KIBIBYTE)).toBe(false);
    expect(budget.reserve(started(1), 8 * KIBIBYTE)).toBe(true);
  });

  it('allows one stored value that is larger than the budget', () => {
    expect(budget.reserve(started(1), 40 * MEBIBYTE)).toBe(true);
    expect(budget.reserve(started(1), 40 * MEBIBYTE)).toBe(false);
  });

  it('reserves no memory for a client that has disconnected', () => {
    const disconnected = started(1, 'storage');
    Object.assign(disconnected.raw, { closed: true });
    budget.reserve(disconnected, 32 * MEBIBYTE);
    expect(budget.reserve(started(1), 32 * MEBIBYTE)).toBe(true);
  });
});
