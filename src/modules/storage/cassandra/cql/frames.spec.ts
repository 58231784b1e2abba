import { randomBytes } from 'node:crypto';
import { Writable } from 'node:stream';
import { statementsFor } from '../statements.js';
import { FrameReader } from './frame-reader.js';
import { FrameWriter } from './frame-writer.js';
import {
  type Frame,
  HEADER_BYTES,
  longBytes,
  OPCODE,
  readPrepared,
  readResult,
  stringMap,
} from './protocol.js';
import type { CqlRequest } from './statement.js';

/* The messages were recorded between this client and a node of Cassandra 5.0.6. */

const STARTUP = { CQL_VERSION: '3.0.0', DRIVER_NAME: 'kask', DRIVER_VERSION: '2.0.0' };
const statements = statementsFor('sessions.values');
const KEY = 'k:1';
const TIMESTAMP = 1_700_000_000_123_456;
const GET: CqlRequest = { statement: statements.get, values: [KEY], timestamp: TIMESTAMP };

const PREPARED_IDS = {
  get: 'd4e53f7c49be4ec13d0b1882105028f3',
  set: '0767f517245907a3842674a7e5101ca1',
  delete: '3c9bf49cf9276ce6c2acf87059184dcc',
};
type Name = keyof typeof PREPARED_IDS;

const SENT = {
  startup:
    '0400000001000000400003000b43514c5f56455253494f4e0005332e302e30000b4452495645525f4e414d4500046b61736b000e4452495645525f56455253494f4e0005322e302e30',
  prepareDelete:
    '0400000209000000310000002d44454c4554452046524f4d202273657373696f6e73222e2276616c75657322205748455245206b6579203d203f',
  // Consistency LOCAL_QUORUM 0006 or EACH_QUORUM 0007, flags 23, number of values, values, timestamp 00060a2418202240.
  get: '040000020a000000260010d4e53f7c49be4ec13d0b1882105028f30006230001000000036b3a3100060a2418202240',
  set: '040000020a0000003500100767f517245907a3842674a7e5101ca10006230003000000036b3a3100000003416461000000040001518000060a2418202240',
  delete: '040000020a0000002600103c9bf49cf9276ce6c2acf87059184dcc0007230001000000036b3a3100060a2418202240',
};

const RECEIVED = {
  prepared:
    '84000000080000006e000000040010d4e53f7c49be4ec13d0b1882105028f30000000100000001000000010000000873657373696f6e73000676616c75657300036b6579000d0000000100000002000873657373696f6e73000676616c756573000576616c75650003000a74746c2876616c7565290009',
  found: '84000002080000001f00000002000000050000000200000001000000034164610000000400015180',
  foundWritten:
    '84000002080000002b0000000200000005000000030000000100000003416461000000040001517f0000000800060a2418202240',
  absent: '84000002080000001000000002000000050000000200000000',
  written: '84000002080000000400000001',
  error: '84000002000000001a0000220000144b6579206d6179206e6f7420626520656d707479',
};

const bytes = (hex: string): Buffer => Buffer.from(hex, 'hex');

/** Returns what is written in one turn of the event loop. */
async function written(write: (writer: FrameWriter) => void): Promise<Buffer> {
  const chunks: Buffer[] = [];
  const socket = new Writable({
    write: (chunk: Buffer, _encoding, done) => {
      chunks.push(chunk);
      done();
    },
  });
  const writer = new FrameWriter(socket);
  write(writer);
  writer.flushLater();
  await new Promise((resolve) => setImmediate(resolve));
  return Buffer.concat(chunks);
}

/** Calls `read` with each frame. */
function read<T>(received: Buffer, read: (frame: Frame) => T, chunkBytes = received.length): T[] {
  const results: T[] = [];
  const reader = new FrameReader((frame) => void results.push(read(frame)));
  for (let at = 0; at < received.length; at += chunkBytes)
    reader.read(Buffer.from(received.subarray(at, at + chunkBytes)));
  return results;
}

/** The EXECUTE message up to the number of values, made from a recorded answer to PREPARE. */
function prepared(name: Name): Buffer {
  const answer = bytes(RECEIVED.prepared.replace(PREPARED_IDS.get, PREPARED_IDS[name]));
  return read(answer, (frame) => readPrepared(frame, statements[name].consistency))[0] as Buffer;
}

function framesIn(sent: Buffer): Buffer[] {
  const frames: Buffer[] = [];
  for (let start = 0, end = 0; start < sent.length; start = end) {
    end = start + HEADER_BYTES + sent.readInt32BE(start + 5);
    frames.push(sent.subarray(start, end));
  }
  return frames;
}

describe('requests have the recorded bytes', () => {
  it.each([
    ['STARTUP', 0, OPCODE.startup, stringMap(STARTUP), SENT.startup],
    ['PREPARE', 2, OPCODE.prepare, longBytes(statements.delete.cql), SENT.prepareDelete],
  ])('%s', async (_, stream, opcode, body, expected) => {
    expect((await written((writer) => writer.message(stream, opcode, body))).toString('hex')).toBe(expected);
  });

  it('EXECUTE, all of one turn in one write', async () => {
    const requests: [Name, CqlRequest['values']][] = [
      ['get', [KEY]],
      ['set', [KEY, Buffer.from('Ada'), 86_400]],
      ['delete', [KEY]],
    ];
    const sent = await written((writer) => {
      for (const [name, values] of requests)
        writer.execute(2, prepared(name), { statement: statements[name], values, timestamp: TIMESTAMP });
    });
    expect(framesIn(sent).map((frame) => frame.toString('hex'))).toEqual([SENT.get, SENT.set, SENT.delete]);
  });
});

it.each([0, 1, 16_383, 16_384, 65_536, 2_129_920])(
  'writes a value of %i bytes between two other requests',
  async (size) => {
    const value = randomBytes(size);
    const sent = await written((writer) => {
      writer.execute(1, prepared('get'), GET);
      writer.execute(2, prepared('set'), { ...GET, values: [KEY, value, 86_400] });
      writer.execute(3, prepared('get'), GET);
    });
    const [before, large, after] = framesIn(sent) as [Buffer, Buffer, Buffer];
    const small = bytes(SENT.set);
    const valueAt = small.indexOf('Ada');
    expect(large.subarray(HEADER_BYTES, valueAt - 4)).toEqual(small.subarray(HEADER_BYTES, valueAt - 4));
    expect(large.readInt32BE(valueAt - 4)).toBe(size);
    expect(large.subarray(valueAt, valueAt + size).equals(value)).toBe(true);
    expect(large.subarray(valueAt + size)).toEqual(small.subarray(valueAt + 3));
    expect([before, after].map((frame) => frame.readInt16BE(2))).toEqual([1, 3]);
    for (const frame of [before, after]) expect(frame.subarray(4)).toEqual(bytes(SENT.get).subarray(4));
  },
);

it.each(['x', 'ü', '語', '🍪'])(
  'writes more keys with %s than its buffer has room for',
  async (character) => {
    const keys = Array.from({ length: 3_000 }, (_, i) => `${i}:${character.repeat(i % 200)}`);
    const sent = await written((writer) => {
      const message = prepared('get');
      keys.forEach((key, i) => writer.execute(i, message, { ...GET, values: [key] }));
    });
    const frames = framesIn(sent);
    expect(frames.map((frame) => frame.readInt16BE(2))).toEqual([...keys.keys()]);
    const keyAt = bytes(SENT.get).indexOf(KEY);
    const keyOf = (frame: Buffer): string =>
      frame.toString('utf8', keyAt, keyAt + frame.readInt32BE(keyAt - 4));
    expect(frames.map(keyOf)).toEqual(keys);
  },
);

it('reuses its buffer only after the socket has sent all of it', async () => {
  const writes: { chunk: Buffer; done: () => void }[] = [];
  const writer = new FrameWriter(
    new Writable({ write: (chunk: Buffer, _encoding, done) => void writes.push({ chunk, done }) }),
  );
  const send = (stream: number): Promise<void> => {
    writer.execute(stream, prepared('get'), GET);
    writer.flush();
    return new Promise((resolve) => setImmediate(resolve));
  };
  for (const stream of [1, 2]) await send(stream);
  writes[0]!.done();
  await send(3);
  writes[1]!.done();
  expect(writes.map(({ chunk }) => chunk.readInt16BE(2))).toEqual([1, 2, 3]);
  writes[2]!.done();
  await send(4);
  expect(writes[3]!.chunk.buffer).toBe(writes[0]!.chunk.buffer);
  expect(writes[3]!.chunk.byteOffset).toBe(0);
});

describe('answers are read', () => {
  const session = { value: Buffer.from('Ada'), ttlSeconds: 86_400 };

  it.each([
    ['a row', 'found', 'get', session],
    [
      'a row with its write time',
      'foundWritten',
      'getWritten',
      { ...session, ttlSeconds: 86_399, writtenAt: TIMESTAMP },
    ],
    ['no row', 'absent', 'get', undefined],
    ['a write', 'written', 'set', undefined],
  ] as const)('%s', (_, received, statement, expected) => {
    const results = read(bytes(RECEIVED[received]), (frame) => readResult(frame, statements[statement]));
    expect(results).toEqual([expected]);
  });

  it('an error', () => {
    const error = read(bytes(RECEIVED.error), (frame) => [frame.opcode, frame.readInt(), frame.string()]);
    expect(error).toEqual([[OPCODE.error, 0x2200, 'Key may not be empty']]);
  });

  it('wherever they are split', () => {
    const all = bytes([RECEIVED.prepared, RECEIVED.found, RECEIVED.error].join(''));
    const contents = (frame: Frame): unknown => [frame.opcode, frame.readInt(), frame.shortBytes()];
    const whole = read(all, contents);
    expect(whole).toHaveLength(3);
    for (let chunkBytes = 1; chunkBytes < all.length; chunkBytes++)
      expect(read(all, contents, chunkBytes)).toEqual(whole);
  });

  it('into values that do not change when the chunk is overwritten', () => {
    const all = bytes(RECEIVED.found.repeat(3));
    for (let chunkBytes = 1; chunkBytes <= all.length; chunkBytes++) {
      const rows: unknown[] = [];
      const reader = new FrameReader((frame) => void rows.push(readResult(frame, statements.get)));
      const chunk = Buffer.alloc(chunkBytes);
      for (let at = 0; at < all.length; at += chunkBytes)
        reader.read(chunk.subarray(0, all.copy(chunk, 0, at)));
      chunk.fill(0);
      expect(rows).toEqual([session, session, session]);
    }
  });

  it('only to their end, so that a value cannot contain the next answer', () => {
    const tooLong = RECEIVED.found.replace('00000003416461', '00000020416461');
    const readRow = (frame: Frame): unknown => readResult(frame, statements.get);
    expect(() => read(bytes(tooLong + RECEIVED.found), readRow)).toThrow('a message ends within a value');
  });
});
