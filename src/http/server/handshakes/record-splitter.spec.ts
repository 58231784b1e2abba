import * as fc from 'fast-check';
import { hex, vector } from '../../../../test/harness/http/tls-records.js';
import { RecordSplitter } from './record-splitter.js';

it('separates and counts the records of application data, however the bytes are divided', async () => {
  const record = fc.record({ isData: fc.boolean(), size: fc.oneof(fc.nat(3), fc.nat(700)) });
  const reads = fc.array(fc.integer({ min: 1, max: 2_000 }), { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(fc.array(record, { minLength: 1 }), reads, (records, reads) => {
      const bytes = Buffer.concat(
        records.flatMap(({ isData, size }) => [
          hex(isData ? '17ffff' : '16ffff'),
          vector(2, Buffer.alloc(size, 0x17)),
        ]),
      );
      const splitter = new RecordSplitter();
      const contentUpTo = new Map<number, number>();
      let content = 0;
      for (let at = 0, i = 0; at < bytes.length; i++) {
        const { length, contentBytes } = splitter.next(bytes.subarray(at, at + reads[i % reads.length]!));
        contentUpTo.set((at += length), (content += contentBytes));
      }
      let [end, expected] = [0, 0];
      for (const [i, { isData, size }] of records.entries()) {
        [end, expected] = [end + 5 + size, expected + Math.max(size, 1)];
        if (isData || records[i + 1]?.isData !== false) expect(contentUpTo.get(end)).toBe(expected);
      }
      expect(splitter.dataRecords).toBe(records.filter(({ isData }) => isData).length);
    }),
    { seed: 153 },
  );
});

it.each(['0000000000', '1603030000', '160303000101', '1403030001011503030002015a'])(
  'leaves thousands of the records %s in one part',
  (records) => {
    const bytes = hex(records.repeat(4_000));
    expect(new RecordSplitter().next(bytes).length).toBe(bytes.length);
  },
);
