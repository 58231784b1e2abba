import { EventEmitter } from 'node:events';
import type { FastifyReply } from 'fastify';
import { stub } from '../../../test/harness/stub.js';
import { Settings } from '../../config/settings.js';
import type { ConnectionsService } from '../../http/server/connections/connections.service.js';
import { BufferBudgetService } from './buffer-budget.service.js';

const KIBIBYTE = 1_024;
const MEBIBYTE = 1_048_576;

describe('BufferBudgetService', () => {
  let closed: FastifyReply[];
  let budget: BufferBudgetService;
  afterEach(() => jest.useRealTimers());
  beforeEach(() => {
    jest.useFakeTimers();
    closed = [];
    const settings = Object.assign(new Settings(), { max_value_bytes: 8 * MEBIBYTE });
    const connections = stub<ConnectionsService>({ of: ({ socket }) => ({ evict: () => socket.destroy() }) });
    budget = new BufferBudgetService(settings, connections);
  });

  /** A request that waits for its client to send the body or to read the response, or for the storage. */
  function started(waitsFor: 'body' | 'reader' | 'storage' = 'reader'): FastifyReply {
    const socket = { destroy: jest.fn().mockImplementation(() => closed.push(reply)) };
    const req = { complete: waitsFor !== 'body', socket };
    const raw = Object.assign(new EventEmitter(), { req, writableEnded: waitsFor === 'reader' });
    const reply = stub<FastifyReply>({ raw });
    return reply;
  }

  it('has 16 MiB for small values, and then closes the connection of the slowest client', () => {
    const requests = Array.from({ length: 257 }, () => started());
    for (const each of requests) expect(budget.reserve(each, 64 * KIBIBYTE)).toBe(true);
    expect(closed).toEqual([requests[0]]);
  });

  it('refuses a fifth value of the maximum size, but no small one', () => {
    for (let i = 0; i < 4; i++) expect(budget.reserve(started(), 8 * MEBIBYTE)).toBe(true);
    expect(budget.reserve(started(), 65 * KIBIBYTE)).toBe(false);
    expect(budget.reserve(started(), 64 * KIBIBYTE)).toBe(true);
    expect(closed).toEqual([]);
  });

  it('closes the connections of clients that take more than five seconds for a large value if others need room', () => {
    const requests = [started('storage'), started('body'), started(), started()];
    for (const each of requests) expect(budget.reserve(each, 8 * MEBIBYTE)).toBe(true);
    jest.advanceTimersByTime(5_001);
    expect(budget.reserve(started(), 12 * MEBIBYTE)).toBe(true);
    expect(closed).toEqual([requests[1], requests[2]]);
  });

  it('counts a growing value once, until the end of the response', () => {
    const growing = started();
    for (let size = KIBIBYTE; size <= 32 * MEBIBYTE; size *= 2)
      expect(budget.reserve(growing, size)).toBe(true);
    expect(budget.reserve(started(), 65 * KIBIBYTE)).toBe(false);
    growing.raw.emit('close');
    expect(budget.reserve(started(), 32 * MEBIBYTE)).toBe(true);
  });

  it('counts the value of a client that has disconnected until the handler ends', () => {
    const storing = started('storage');
    budget.reserve(storing, 32 * MEBIBYTE);
    storing.raw.emit('close');
    expect(budget.reserve(started(), 65 * KIBIBYTE)).toBe(false);
    storing.raw.emit('prefinish');
    expect(budget.reserve(started(), 65 * KIBIBYTE)).toBe(true);
  });

  it('refuses no value of up to 8 KiB while the storage has all the memory', () => {
    for (let i = 0; i < 256; i++) budget.reserve(started('storage'), 64 * KIBIBYTE);
    expect(budget.reserve(started(), 9 * KIBIBYTE)).toBe(false);
    expect(budget.reserve(started(), 8 * KIBIBYTE)).toBe(true);
  });

  it('allows one stored value that is larger than the budget', () => {
    expect(budget.reserve(started(), 40 * MEBIBYTE)).toBe(true);
    expect(budget.reserve(started(), 40 * MEBIBYTE)).toBe(false);
  });

  it('reserves no memory for a client that has disconnected', () => {
    const disconnected = started('storage');
    Object.assign(disconnected.raw, { closed: true });
    budget.reserve(disconnected, 32 * MEBIBYTE);
    expect(budget.reserve(started(), 32 * MEBIBYTE)).toBe(true);
  });
});
