import type { Host } from 'cassandra-driver';
import { stub } from '../../../../../test/harness/stub.js';
import type { ClusterClient } from '../connection/cluster-client.js';
import { awaitSchemaAgreement } from './schema-agreement.js';

const [changed, other] = ['10.0.0.1:9042', '10.0.0.2:9042'].map((address) => stub<Host>({ address })) as [
  Host,
  Host,
];

/** The other node gives these answers in turn, and then repeats the last one. */
function clientWith(answers: (string | Error)[]): ClusterClient {
  const execute = (_cql: string, _values: unknown[], { host }: { host: Host }) => {
    const answer = host === changed ? 'new' : answers.length > 1 ? answers.shift() : answers[0];
    if (answer instanceof Error) return Promise.reject(answer);
    return Promise.resolve({ first: () => ({ schema_version: answer }) });
  };
  return stub<ClusterClient>({
    members: () => [changed, other],
    execute: execute as unknown as ClusterClient['execute'],
  });
}

it('waits for a node that gets the schema late', async () => {
  expect(await awaitSchemaAgreement(clientWith(['old', new Error('timeout'), 'new']), changed)).toEqual([]);
});

it.each(['old', new Error('timeout')])('returns a node that keeps answering %s', async (answer) => {
  const behind = await awaitSchemaAgreement(clientWith([answer]), changed, 0);
  expect(behind.map(({ address }) => address)).toEqual([other.address]);
});
