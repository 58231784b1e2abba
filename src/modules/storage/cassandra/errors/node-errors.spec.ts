import { errors } from 'cassandra-driver';
import { explain } from './node-errors.js';

const fromNodes = (innerErrors: object): Error => new errors.NoHostAvailableError(innerErrors);
const refused = new Error('connect ECONNREFUSED 10.0.0.1:9042');

describe('the explanation of an error', () => {
  it('has a message once if several nodes have sent it', () => {
    expect(explain(fromNodes({ c: 'full', b: 'down', a: 'full' }))).toBe('a, c: full; b: down');
  });

  it('has the message of each node in order', () => {
    expect(
      explain(fromNodes({ 'b:9042': refused, 'a:9042': 'Host considered as DOWN', 'c:9042': null })),
    ).toBe('a:9042: Host considered as DOWN; b:9042: connect ECONNREFUSED 10.0.0.1:9042; c:9042: no answer');
    expect(explain(new errors.NoHostAvailableError({}, 'No host could be resolved'))).toBe(
      'No host could be resolved',
    );
  });

  it('has the reason of OpenSSL without addresses and source lines', () => {
    const message = '808C:error:0A00010B:SSL routines:ssl3_get_record:wrong version number:record.c:350:\n';
    const error = Object.assign(new Error(message), { library: 'SSL', reason: 'wrong version number' });
    expect(explain(fromNodes({ 'a:9042': error }))).toBe('a:9042: TLS: wrong version number');
  });
});
