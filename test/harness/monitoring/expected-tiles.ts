// The first row of the dashboard, as the simulation and the real nodes have to show it. The faults are in
// codfw, and the overload is in eqiad.
/** The simulation has two processes in each datacenter, and the real nodes have one. */
const ALL_PROCESSES = expect.stringMatching(/^green: [12]$/) as string;
const NORMAL = {
  'Failed requests': 'green',
  'Slow reads': 'green',
  'Processes serving': ALL_PROCESSES,
  'Cassandra nodes down': 'green: 0',
  Storage: 'green: Normal',
};
const CUT_OFF = { ...NORMAL, Storage: 'orange: Replication fails' };

export const HEALTHY = { eqiad: NORMAL, codfw: NORMAL };

export const TILES = {
  node: { eqiad: NORMAL, codfw: { ...NORMAL, 'Cassandra nodes down': 'yellow: 1' } },
  cassandra: {
    eqiad: CUT_OFF,
    codfw: {
      ...NORMAL,
      'Slow reads': 'orange',
      'Cassandra nodes down': 'red: 3',
      Storage: 'orange: Using remote nodes',
    },
  },
  site: {
    eqiad: CUT_OFF,
    codfw: {
      'Failed requests': 'grey: no requests',
      'Slow reads': 'grey: no reads',
      'Processes serving': 'red: none',
      'Cassandra nodes down': 'red: 3',
      Storage: 'red: No process answers',
    },
  },
  link: { eqiad: CUT_OFF, codfw: CUT_OFF },
  overload: {
    eqiad: {
      'Failed requests': 'red',
      'Slow reads': 'orange',
      'Cassandra nodes down': 'green: 0',
      Storage: 'red: Overloaded',
    },
    codfw: {
      'Failed requests': 'green',
      'Processes serving': ALL_PROCESSES,
      'Cassandra nodes down': 'green: 0',
    },
  },
};
