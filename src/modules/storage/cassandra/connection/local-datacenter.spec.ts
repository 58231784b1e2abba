import { findDatacenter, listDatacenters, assertDatacenterExists } from './local-datacenter.js';

const NODES = [
  { address: '10.192.0.1:9042', datacenter: 'codfw' },
  { address: '10.64.0.1:9042', datacenter: 'eqiad' },
  { address: '10.64.0.2:9042', datacenter: 'eqiad' },
];

describe('the local datacenter', () => {
  it.each([
    ['that of the contact points', ['10.64.0.2'], 'eqiad'],
    ['that of the first contact point', ['10.64.0.1', '10.192.0.1'], 'eqiad'],
    ['that of the first contact point that is a node', ['10.64.0.9', '10.192.0.1'], 'codfw'],
    ['that of any node, if no contact point is one', ['10.0.0.1'], 'codfw'],
  ])('is %s', (_, hosts, expected) => {
    expect(findDatacenter(hosts, NODES)).toBe(expected);
  });

  it('is the configured one if it exists', () => {
    expect(() => assertDatacenterExists('eqiad', NODES)).not.toThrow();
    expect(() => assertDatacenterExists('eqiat', NODES)).toThrow(
      'cassandra.local_dc is eqiat, but the datacenters of the cluster are: codfw, eqiad',
    );
  });
});

it('datacenters are listed in alphabetical order', () => {
  expect(listDatacenters([...NODES].reverse())).toEqual(['codfw', 'eqiad']);
});
