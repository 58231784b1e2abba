import { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import { stub } from '../../../../test/harness/stub.js';
import { Settings } from '../../../config/settings.js';
import { createBudgets, type MemoryBudgets } from './memory-budgets.js';
import { RequestMemory } from './request-memory.js';

const KIBIBYTE = 1_024;
const MEBIBYTE = 1_048_576;

describe('the memory for values', () => {
  let closed: ServerResponse[];
  let budgets: MemoryBudgets;
  afterEach(() => jest.useRealTimers());
  beforeEach(() => {
    jest.useFakeTimers();
    closed = [];
    const settings = Object.assign(new Settings(), { max_value_bytes: 8 * MEBIBYTE });
    budgets = createBudgets(settings, (response) => closed.push(response));
  });

  /** A request that waits for its client to send the body or to read the response, or for the storage. */
  function started(waitsFor: 'body' | 'reader' | 'storage' = 'reader'): ServerResponse {
    const state = { req: { complete: waitsFor !== 'body' }, writableEnded: waitsFor === 'reader' };
    return stub<ServerResponse>(Object.assign(new EventEmitter(), state));
  }

  const reserve = (response: ServerResponse, bytes: number) =>
    new RequestMemory(response, { close: jest.fn() }, budgets).reserveValue(bytes);

  it('has 16 MiB for small values, and then closes the connection of the slowest client', () => {
    const requests = Array.from({ length: 257 }, () => started());
    for (const each of requests) expect(reserve(each, 64 * KIBIBYTE)).toBe(true);
    expect(closed.map((each) => requests.indexOf(each))).toEqual([0]);
  });

  it('refuses a fifth value of the maximum size, but no small one', () => {
    for (let i = 0; i < 4; i++) expect(reserve(started(), 8 * MEBIBYTE)).toBe(true);
    expect(reserve(started(), 65 * KIBIBYTE)).toBe(false);
    expect(reserve(started(), 64 * KIBIBYTE)).toBe(true);
    expect(closed).toEqual([]);
  });

  it('closes the connections of clients that take more than five seconds for a large value if others need room', () => {
    const requests = [started('storage'), started('body'), started(), started()];
    for (const each of requests) expect(reserve(each, 8 * MEBIBYTE)).toBe(true);
    jest.advanceTimersByTime(5_001);
    expect(reserve(started(), 12 * MEBIBYTE)).toBe(true);
    expect(closed.map((each) => requests.indexOf(each))).toEqual([1, 2]);
  });

  it('counts a growing value once, until the end of the response', () => {
    const growing = started();
    for (let size = KIBIBYTE; size <= 32 * MEBIBYTE; size *= 2) expect(reserve(growing, size)).toBe(true);
    expect(reserve(started(), 65 * KIBIBYTE)).toBe(false);
    growing.emit('close');
    expect(reserve(started(), 32 * MEBIBYTE)).toBe(true);
  });

  it('counts the value of a client that has disconnected until the handler ends', () => {
    const storing = started('storage');
    reserve(storing, 32 * MEBIBYTE);
    storing.emit('close');
    expect(reserve(started(), 65 * KIBIBYTE)).toBe(false);
    storing.emit('prefinish');
    expect(reserve(started(), 65 * KIBIBYTE)).toBe(true);
  });

  it('refuses no value of up to 8 KiB while the storage has all the memory', () => {
    for (let i = 0; i < 256; i++) reserve(started('storage'), 64 * KIBIBYTE);
    expect(reserve(started(), 9 * KIBIBYTE)).toBe(false);
    expect(reserve(started(), 8 * KIBIBYTE)).toBe(true);
  });

  it('allows one stored value that is larger than the budget', () => {
    expect(reserve(started(), 40 * MEBIBYTE)).toBe(true);
    expect(reserve(started(), 40 * MEBIBYTE)).toBe(false);
  });

  it('reserves no memory for a client that has disconnected', () => {
    const disconnected = started('storage');
    Object.assign(disconnected, { closed: true });
    reserve(disconnected, 32 * MEBIBYTE);
    expect(reserve(started(), 32 * MEBIBYTE)).toBe(true);
  });
});
