import { readFileSync } from 'node:fs';
import path from 'node:path';
import { KaskProcess } from '../harness/kask.js';
import { nodeRelease } from '../harness/node-release.js';
import { REPOSITORY } from '../harness/repository.js';

/** Without the last two flags, the results depend on timing. */
const FLAGS = ['--expose-gc', '--max-semi-space-size=2', '--no-incremental-marking', '--single-threaded-gc'];

jest.setTimeout(300_000);

describe('the service, on the Node.js release of the image', () => {
  it('collects long-lived garbage before the heap has doubled', async () => {
    // Each array survives some minor collections, as a closed TLS connection does. Without incremental marking, only an
    // allocation in the old generation starts a major collection, so the test needs pretenuring.
    const growth = await evaluateInService(`
      process.getBuiltinModule('node:v8').setFlagsFromString('--allocation-site-pretenuring');
      const arrays = Array.from({ length: 20_000 }, () => new Array(128));
      gc();
      const live = process.memoryUsage().heapUsed;
      let peak = 0;
      for (let i = 0; i < 500_000; i++) {
        arrays[i % arrays.length] = new Array(128);
        if (i % 100 === 0) peak = Math.max(peak, process.memoryUsage().heapUsed);
      }
      return peak / live;`);
    expect(growth).toBeLessThan(2);
  });

  it('collects unused buffers before they take 8 MiB', async () => {
    const peakMib = await evaluateInService(`
      gc();
      const live = process.memoryUsage().arrayBuffers;
      let peak = 0;
      for (let i = 0; i < 2_000; i++) {
        Buffer.alloc(65_536);
        peak = Math.max(peak, process.memoryUsage().arrayBuffers);
      }
      return (peak - live) / 1_024 ** 2;`);
    expect(peakMib).toBeLessThan(8);
  });

  it('shares the memory of a small buffer with few others, so that a minor collection frees it', async () => {
    const poolBytes = await evaluateInService(`
      return Array.from({ length: 100 }, () => Buffer.allocUnsafe(2_000)).at(-1).buffer.byteLength;`);
    expect(poolBytes).toBeLessThan(10_000);
  });
});

/** Runs the body of a function in a service that is about to exit, and returns its result. */
async function evaluateInService(body: string): Promise<number> {
  const dockerfile = readFileSync(path.join(REPOSITORY, 'Dockerfile'), 'utf8');
  const node = await nodeRelease(/node:(\d+\.\d+\.\d+)/.exec(dockerfile)![1]!);
  const script = `process.on('exit', () => console.error(String((() => {${body}})())))`;
  const under = [node, ...FLAGS, `--import=data:text/javascript,${encodeURIComponent(script)}`];
  const kask = await KaskProcess.start({ storage: 'embedded', embedded: { path: 'data' } }, { under });
  await kask.stop();
  return parseFloat(kask.stderr);
}
