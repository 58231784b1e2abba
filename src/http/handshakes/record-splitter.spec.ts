import fc from 'fast-check';
import { hex, vector } from '../../../test/harness/http/tls-records.js';
import { RecordSplitter } from './record-splitter.js';

it('finds the end and the content of each record, however the bytes are divided', () => {
  const sizes = fc.array(fc.oneof(fc.nat(3), fc.nat(700)), { minLength: 1 });
  const reads = fc.array(fc.integer({ min: 1, max: 2_000 }), { minLength: 1, maxLength: 4 });
  fc.assert(
    fc.property(sizes, reads, (sizes, reads) => {
      const records = sizes.map((size) =>
        Buffer.concat([hex('16ffff'), vector(2, Buffer.alloc(size, 0xff))]),
      );
      const bytes = Buffer.concat(records);
      const splitter = new RecordSplitter();
      const contentUpTo = new Map<number, number>();
      let content = 0;
      for (let at = 0, i = 0; at < bytes.length; i++) {
        const { length, contentBytes } = splitter.next(bytes.subarray(at, at + reads[i % reads.length]!));
        contentUpTo.set((at += length), (content += contentBytes));
      }
      let [end, expected] = [0, 0];
      for (const size of sizes) expect(contentUpTo.get((end += 5 + size))).toBe((expected += size));
    }),
    { seed: 153 },
  );
});
