import { stub } from '../../test/harness/stub.js';
import { fail, ok } from '../config/check-result.js';
import { Terminal } from './terminal.js';

function printed(
  output: Partial<NodeJS.WriteStream>,
  environment: NodeJS.ProcessEnv,
  use: (terminal: Terminal) => void,
): string {
  let text = '';
  const stream = stub<NodeJS.WriteStream>({
    ...output,
    write: (part) => {
      text += String(part);
      return true;
    },
  });
  use(new Terminal(stream, environment));
  return text;
}

function report(terminal: Terminal): void {
  terminal.showProgress('checking …');
  terminal.report(ok('node', 'up'));
  terminal.report(fail('dns', 'no address', 'correct it'));
}

it.each([
  [false, {}],
  [true, { TERM: 'dumb' }],
])('prints plain lines without a terminal', (isTTY, environment) => {
  expect(printed({ isTTY }, environment, report)).toBe(
    'ok    node: up\nfail  dns: no address -> correct it\n',
  );
});

it('prints colours, progress and fixes on their own lines on a terminal', () => {
  const text = printed({ isTTY: true }, {}, report);
  expect(text).toContain('\x1b[32mok');
  expect(text).toContain('\x1b[31mfail');
  expect(text).toMatch(/checking ….*\r\x1b\[K.*node/s);
  expect(text).toMatch(/no address\n +.*-> correct it/);
  expect(printed({ isTTY: true }, { NO_COLOR: '1' }, report)).not.toMatch(/\x1b\[\d+m/);
});

it.each([
  [10, 'checking '],
  [0, 'checking everything'],
])('keeps progress on one line of %i columns, where 0 means unknown', (columns, shown) => {
  const text = printed({ isTTY: true, columns }, { NO_COLOR: '1' }, (terminal) =>
    terminal.showProgress('checking everything'),
  );
  expect(text).toBe(`\r\x1b[K${shown}`);
});
