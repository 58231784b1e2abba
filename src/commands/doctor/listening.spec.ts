import { createServer } from 'node:http';
import { Settings } from '../../config/settings.js';
import { listen } from '../../http/server.js';
import { ok } from '../terminal.js';
import { listeningFindings } from './listening.js';

const service = createServer((_, response) => response.end('{"version":"2.0.0"}'));
afterAll(() => void service.close());

it('checks the health of localhost at the address where the service listens', async () => {
  const { host, port } = new URL(await listen(service, { listen_address: 'localhost', listen_port: 0 }));
  const settings = Object.assign(new Settings(), { listen_address: 'localhost', listen_port: Number(port) });
  expect(await listeningFindings(settings)).toEqual([
    ok('listen_port', `kask 2.0.0 listens on ${host} and is ready`),
  ]);
});
