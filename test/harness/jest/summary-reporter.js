const NOT_RUN = `
These tests needed only Node.js. npm run test:all also runs the slow suites, and tests the command line, signals, Cassandra,
two datacenters, MediaWiki, PHP, Redis, Prometheus, the Helm chart, the container image and a browser.
CONTRIBUTING.md lists what it needs.`;

/** Prints the slowest suites after a whole run, and after `npm test` what it does not cover. */
export default class SummaryReporter {
  constructor({ testPathPatterns }) {
    this.isWholeRun = testPathPatterns.patterns.length === 0;
  }

  onRunComplete(contexts, { testResults }) {
    if (!this.isWholeRun) return;
    const projects = [...contexts].map(({ config }) => config.displayName.name);
    const suites = testResults.map(({ testFilePath, perfStats }) => ({
      seconds: perfStats.runtime / 1_000,
      name: testFilePath.slice(process.cwd().length + 1),
    }));
    const slowest = suites.sort((a, b) => b.seconds - a.seconds).slice(0, 10);
    const lines = slowest.map(({ seconds, name }) => `${seconds.toFixed(1).padStart(6)} s  ${name}`);
    console.error(['', 'Slowest suites:', ...lines].join('\n'));
    // At exit, to print after Jest's summary.
    if (projects.includes('e2e') && !projects.includes('integration'))
      process.once('exit', () => console.error(NOT_RUN));
  }
}
