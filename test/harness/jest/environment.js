import { AsyncLocalStorage } from 'node:async_hooks';
import { TestEnvironment } from 'jest-environment-node';

const storages = new Set();
const { run } = AsyncLocalStorage.prototype;
AsyncLocalStorage.prototype.run = function (...args) {
  storages.add(this);
  return run.apply(this, args);
};

/** Cleans up after each test file, when all of its hooks have run. */
export default class Environment extends TestEnvironment {
  #afterTestFile = [];

  async setup() {
    await super.setup();
    this.global.afterTestFile = this.#afterTestFile;
  }

  async teardown() {
    // Jest creates an AsyncLocalStorage for each suite and leaves it enabled. Before Node.js 24, each enabled
    // one slows every promise of the later suites in the same worker.
    for (const storage of storages) storage.disable();
    storages.clear();
    for (const cleanUp of this.#afterTestFile.splice(0)) cleanUp();
    await super.teardown();
  }
}
