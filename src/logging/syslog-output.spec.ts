import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { eventually } from '../../test/harness/poll.js';
import { freePort } from '../../test/harness/system/free-ports.js';
import { SyslogOutput } from './syslog-output.js';

const DEBUG = 20;
const ERROR = 50;

describe('SyslogOutput', () => {
  let server: Server;
  let address: string;
  let sockets: Socket[];
  let received: string;
  let logged: string[];
  let output: SyslogOutput;
  beforeEach(async () => {
    sockets = [];
    received = '';
    logged = [];
    await listen(await freePort());
    output = new SyslogOutput({ address }, 'kask');
    output.logger = pino({ base: null, timestamp: false }, { write: (line) => void logged.push(line) });
    await eventually(() => expect(sockets).toHaveLength(1), 20_000);
  });
  afterEach(async () => {
    await output.end();
    close();
  });

  async function listen(port: number): Promise<void> {
    server = createServer((socket) => {
      sockets.push(socket.on('error', () => undefined));
      socket.setEncoding('utf8').on('data', (text: string) => (received += text));
    }).listen(port, '127.0.0.1');
    await once(server, 'listening');
    address = `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }
  const close = (): void => {
    for (const socket of sockets) socket.destroy();
    server.close();
  };

  it('sends the length in bytes, the severity and the facility', async () => {
    output.write('{"msg":"ä"}\n', ERROR);
    output.write('{"msg":"b"}\n', DEBUG);
    await eventually(() => expect(received).toContain('"b"'), 20_000);
    const [, octets] = /^(\d+) /.exec(received) ?? [];
    const [first, second] = received.slice(`${octets} `.length).split(/(?<=\})\d+ /);
    expect(Buffer.byteLength(first as string)).toBe(Number(octets));
    expect(first).toMatch(/^<27>1 \S+Z \S+ kask \d+ - - \{"msg":"ä"\}$/);
    expect(second).toMatch(/^<31>1 .* \{"msg":"b"\}$/);
  });

  it('drops and counts lines when the server stops reading', async () => {
    sockets[0]?.pause();
    const line = `${JSON.stringify({ text: 'x'.repeat(1_000) })}\n`;
    for (let i = 0; i < 50_000; i++) output.write(line, ERROR);
    const { dropped } = output;
    expect(dropped).toBeGreaterThan(40_000);
    sockets[0]?.resume();
    await eventually(() => expect(received.split('<27>').length - 1).toBe(50_000 - dropped), 20_000);
    output.write(line, ERROR);
    expect(output.dropped).toBe(dropped);
  });

  it('keeps lines while the server is away, and logs once that it is', async () => {
    const { port } = server.address() as AddressInfo;
    close();
    await eventually(() => expect(logged).toHaveLength(1), 20_000);
    output.write('{"msg":"kept"}\n', ERROR);
    await sleep(1_000); // further attempts fail
    await listen(port);
    await eventually(() => expect(received).toContain('{"msg":"kept"}'), 20_000);
    expect(logged.map((line) => JSON.parse(line) as object)).toEqual([
      { level: 40, msg: 'syslog unavailable', address, reason: expect.any(String) as string },
    ]);
  });
});
