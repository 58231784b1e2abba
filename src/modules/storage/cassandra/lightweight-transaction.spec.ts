import { errors, types } from 'cassandra-driver';
import { executeTransaction, type TransactionResult } from './lightweight-transaction.js';
import { statementsFor } from './statements.js';

const code = types.responseErrorCodes;
const { serial, eachQuorum } = types.consistencies;
const STATEMENTS = statementsFor('sessions.values');
const STORED = Buffer.from('a');

/** Executes a transaction on nodes that give these answers. */
function execute(
  answers: (object | Error | null)[],
  statement: 'updateIfEqual' | 'getSerial' = 'updateIfEqual',
): Promise<TransactionResult> {
  const node = {
    address: 'node:9042',
    execute: (): Promise<types.Row | undefined> => {
      const answer = answers.shift();
      if (answer === undefined) return new Promise(() => undefined);
      if (answer instanceof Error) return Promise.reject(answer);
      const row = answer && { get: (name: string) => (answer as Record<string, unknown>)[name] };
      return Promise.resolve((row ?? undefined) as types.Row | undefined);
    },
  };
  const request = { statement: STATEMENTS[statement], key: 'key', values: [] };
  return executeTransaction([node, node, node, node], request, performance.now() + 100);
}

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

const response = (number: number, details: object = {}): Error =>
  Object.assign(new errors.ResponseError(number, 'for a test'), details);

describe('executeTransaction', () => {
  it.each([
    ['an applied write', { '[applied]': true }, true, undefined],
    ['another value', { '[applied]': false, value: STORED }, false, STORED],
    ['no value', { '[applied]': false }, false, undefined],
    ['a row without a value', { '[applied]': false, value: null }, false, undefined],
    ['no row', null, false, undefined],
  ])('resolves with %s', async (_, row, isApplied, value) => {
    expect(await execute([row])).toEqual({ isApplied, value });
  });

  it('tries other coordinators while one cannot read permissions', async () => {
    const error = new errors.ResponseError(
      code.unauthorized,
      'Unable to perform authorization of permissions: …',
    );
    expect(await execute([error, error, { '[applied]': true }])).toMatchObject({ isApplied: true });
  });

  it('tries another coordinator if one sees too few replicas to decide', async () => {
    const error = response(code.unavailableException, { consistencies: serial });
    expect(await execute([error, { '[applied]': true }])).toMatchObject({ isApplied: true });
  });

  it.each([
    ['too few replicas to decide', response(code.unavailableException, { consistencies: serial })],
    ['a node that is starting', response(code.isBootstrapping)],
    ['a missing permission', response(code.unauthorized)],
    ['no node', new errors.NoHostAvailableError({ 'a:9042': 'Host considered as DOWN' })],
    ['busy connections', new errors.BusyConnectionError('a:9042', 2_048, 1)],
  ])('rejects as unavailable for %s', async (_, error) => {
    await expect(execute([error, error, error])).rejects.toMatchObject({ kind: 'unavailable' });
  });

  it.each([
    ['slow replicas', response(code.writeTimeout, { writeType: 'CAS' })],
    ['failing replicas', response(code.writeFailure)],
    ['too few replicas to commit', response(code.unavailableException, { consistencies: eachQuorum })],
    ['a failing node', response(code.serverError)],
    ['an overloaded node', response(code.overloaded)],
    ['a silent node', new errors.OperationTimedOutError('late', 'a:9042')],
    ['a lost connection', Object.assign(new Error('reset'), { isSocketError: true })],
  ])('reports that a write may have been applied after %s', async (_, error) => {
    const reason = expect.stringMatching(/^(?!.*applied.*applied).*; it may have been applied$/) as string;
    await expect(execute([error, { '[applied]': true }])).rejects.toMatchObject({ kind: 'timeout', reason });
  });

  it('never reports that a read may have been applied', async () => {
    const reason = 'replicas did not answer a read in time';
    const failed = execute([response(code.readTimeout)], 'getSerial');
    await expect(failed).rejects.toMatchObject({ kind: 'timeout', reason });
  });

  it('rejects at the deadline', async () => {
    const failure = execute([]).catch((error: unknown) => error);
    await jest.advanceTimersByTimeAsync(100);
    expect(await failure).toMatchObject({ kind: 'timeout' });
  });

  it('reports a value that is too large, and rethrows errors that are bugs', async () => {
    const message = 'Mutation of 17MiB is too large for the maximum size';
    const tooLarge = new errors.ResponseError(code.invalid, message);
    await expect(execute([tooLarge])).rejects.toMatchObject({ kind: 'too_large' });
    const bug = new TypeError('a bug');
    await expect(execute([bug])).rejects.toBe(bug);
  });
});
