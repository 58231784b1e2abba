import TestSequencer from '@jest/test-sequencer';

/** Suites that take much longer than their size suggests. */
const SLOW =
  /\/((overload|recovery|recycling)\.slow|simulation|short-cases|http|logs|documents|doctor-(service|diagnosis)|namespace-command|failover\.service\.driver|cassandra-probe\.service|recovery|manual|contributing|image|incidents|memory|logout|replace-the-go-service)\.(e2e-)?spec/;

/** Starts slow suites first, so that none runs alone at the end. Without the times of an earlier run, Jest sorts by file size. */
export default class Sequencer extends TestSequencer {
  sort(tests) {
    return super.sort(tests).sort((a, b) => SLOW.test(b.path) - SLOW.test(a.path));
  }
}
