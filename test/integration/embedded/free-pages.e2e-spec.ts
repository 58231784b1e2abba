import { readFileSync } from 'node:fs';
import { EmbeddedFile, keyOf } from '../../harness/storage/embedded-file.js';

const nineTenths = (i: number): boolean => i % 10 > 0;

/** Returns the bytes that this process passes to the kernel during a call. */
async function bytesWrittenBy(call: () => Promise<unknown>): Promise<number> {
  const written = () => Number(/^wchar: (\d+)/m.exec(readFileSync('/proc/self/io', 'utf8'))![1]);
  const before = written();
  await call();
  return written() - before;
}

describe('the free pages of the embedded store', () => {
  let file: EmbeddedFile;
  beforeEach(() => (file = new EmbeddedFile()));
  afterEach(() => file.close());

  it('take large values after many sessions have expired', async () => {
    await file.fill({ count: 20_000, bytes: () => 1_000, hasExpired: nineTenths });
    await file.sweep();
    const { bytes } = file;
    expect(await bytesWrittenBy(() => file.put('large', 200_000))).toBeLessThan(300_000);
    await file.put('huge', 8_000_000);
    expect(file.bytes - bytes).toBeLessThan(50_000);
  }, 300_000);

  it('are not all loaded in a search for adjacent ones', async () => {
    await file.fill({ count: 40_000, bytes: () => 3_000, hasExpired: (i) => i % 2 > 0 });
    await file.sweep();
    await file.put('huge', 16_000_000);
    // The list of this value's pages needs adjacent pages itself. A commit writes all entries that it has
    // loaded, about 400 kB without a limit, and each later commit checks them.
    expect(await bytesWrittenBy(() => file.remove('huge'))).toBeLessThan(200_000);
  }, 300_000);

  it('are enough for wave after wave of small and large sessions that expire', async () => {
    const count = 4_000;
    const sizes = [];
    for (let wave = 0; wave < 6; wave++) {
      // The sizes are from 200 B to 100 kB.
      const bytes = (i: number) => Math.round(200 * 500 ** (((i + wave * count) * 0.618034) % 1));
      await file.fill({ count, bytes, hasExpired: nineTenths });
      sizes.push(file.bytes);
      await file.sweep();
      const lastWave = Array.from({ length: wave && count / 10 }, (_, i) => (wave - 1) * count + i * 10);
      await Promise.all(lastWave.map((i) => file.remove(keyOf(i))));
    }
    expect(sizes.at(-1)).toBeLessThan(sizes[1]! * 1.05);
  }, 300_000);
});
