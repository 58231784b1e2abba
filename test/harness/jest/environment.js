import { TestEnvironment } from 'jest-environment-node';

/** Cleans up after each test file, when all of its hooks have run. */
export default class Environment extends TestEnvironment {
  #afterTestFile = [];

  async setup() {
    await super.setup();
    this.global.afterTestFile = this.#afterTestFile;
  }

  async teardown() {
    for (const cleanUp of this.#afterTestFile.splice(0)) cleanUp();
    await super.teardown();
  }
}
