import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { eventually } from '../../test/harness/poll.js';
import { freePort } from '../../test/harness/system/free-ports.js';
import { SyslogOutput } from './syslog-output.js';

const ERROR = 50;

describe('SyslogOutput', () => {
  it('sends the severity and the default facility', async () => {
    const daemon = createSocket('udp4').bind(0, '127.0.0.1').unref();
    await once(daemon, 'listening');
    const address = `udp://127.0.0.1:${daemon.address().port}`;
    new SyslogOutput({ address }, 'kask', jest.fn()).write('{"msg":"ä"}\n', ERROR);
    expect(String((await once(daemon, 'message'))[0])).toMatch(/^<27>1 \S+Z \S+ kask \d+ - - \{"msg":"ä"\}$/);
    daemon.close();
  });

  it.each([
    ['ECONNREFUSED', '127.0.0.1', 'line'],
    ['EMSGSIZE', '127.0.0.1', 'x'.repeat(70_000)],
    ['a failure to connect', '255.255.255.255', 'line'],
  ])('counts each line that is lost to %s', async (_cause, host, line) => {
    const onError = jest.fn();
    const output = new SyslogOutput({ address: `udp://${host}:${await freePort()}` }, 'kask', onError);
    for (let i = 0; i < 5; i++) output.write(line, ERROR);
    await eventually(() => expect(output.dropped).toBe(5), 10_000);
    expect(onError).toHaveBeenCalled();
  });
});
