import { checkRoles } from './role-checks.js';

const simple = (replicas: string) => ({ class: 'SimpleStrategy', replication_factor: replicas });
const byDatacenter = (replicas: Record<string, string>) => ({
  class: 'NetworkTopologyStrategy',
  ...replicas,
});
const ONE = { eqiad: 3 };
const TWO = { eqiad: 3, codfw: 3 };

it.each<[Record<string, string>, Record<string, number>, RegExp]>([
  [simple('1'), ONE, /^warn .+ eqiad: 1 of 3 nodes: .+#replicate-the-roles/],
  [simple('1'), { eqiad: 2 }, /^warn .+ add nodes/],
  [simple('3'), ONE, /^ok .+$/],
  [simple('3'), TWO, /^warn .+ another datacenter is down/],
  [byDatacenter({ eqiad: '2' }), ONE, /^warn .+ 2 of 3 nodes/],
  [byDatacenter({ eqiad: '5' }), ONE, /^warn .+ 5 of 3 nodes/],
  [byDatacenter({ eqiad: '6' }), { eqiad: 6 }, /^ok .+$/],
  [byDatacenter({ eqiad: '3' }), TWO, /^warn .+ codfw: 0 of 3 nodes: Kask cannot log in/m],
  [byDatacenter({ eqiad: '3', codfw: '3' }), TWO, /^ok .+\nok .+$/],
  [byDatacenter({ eqiad: '3', codfw: '3' }), ONE, /^warn .+ codfw: the cluster has no such datacenter/m],
])('reports system_auth with %j on the nodes %j as %s', (replication, sizes, expected) => {
  const nodes = Object.entries(sizes).flatMap(([datacenter, length]) =>
    Array.from({ length }, () => ({ address: '', datacenter, release: '5.0.6', isUp: true })),
  );
  const results = checkRoles({ replication, durableWrites: true }, nodes);
  const lines = results.map(({ verdict, what, found, fix = '' }) => `${verdict} ${what}: ${found} ${fix}`);
  expect(lines.join('\n')).toMatch(expected);
});
