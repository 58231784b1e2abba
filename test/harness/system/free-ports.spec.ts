import { once } from 'node:events';
import { createServer } from 'node:net';
import { freePort, freePorts } from './free-ports.js';

it('returns distinct ports that the kernel does not assign to other programs', async () => {
  const ports = [...(await freePorts(3)), ...(await freePorts(3))];
  expect(new Set(ports).size).toBe(6);
  expect(Math.max(...ports)).toBeLessThan(32_768);
});

it('skips a port that is in use', async () => {
  const port = await freePort();
  const server = createServer().listen(port, '127.0.0.1').unref();
  await once(server, 'listening');
  expect(await freePorts(200)).not.toContain(port);
  server.close();
});
