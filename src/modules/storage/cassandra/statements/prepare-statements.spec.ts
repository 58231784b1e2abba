import { OPCODE } from '../../../../../test/harness/cassandra/frames.js';
import {
  node,
  read,
  start,
  useRealDriver,
  VALUE,
  write,
} from '../../../../../test/harness/cassandra/real-driver.js';
import { eventually } from '../../../../../test/harness/poll.js';
import { metadataStatements } from './metadata-statements.js';
import { statementsFor } from './statements.js';

useRealDriver();

it('prepares the statements before the first request, and keeps one connection', async () => {
  await start();
  const prepares = (): number => node.messages.filter(({ opcode }) => opcode === OPCODE.prepare).length;
  const all = { ...statementsFor('kask.values'), ...metadataStatements('kask.kask_metadata') };
  const distinct = new Set(Object.values(all).map(({ cql }) => cql)).size;
  expect([prepares(), node.executions().length]).toEqual([distinct, 1]);
  await write();
  expect(await read()).toEqual({ value: VALUE, ttlSeconds: 0 });
  expect(prepares()).toBe(distinct);
  await eventually(() => expect(node.connections.map(({ isOpen }) => isOpen)).toEqual([false, true]));
});
