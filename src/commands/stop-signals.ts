/**
 * Receives SIGTERM and SIGINT, and treats both alike. The first signal that arrives asks the process to stop,
 * and a second one to stop sooner. Without a handler, a signal would abort the requests in flight, and
 * process 1 of a container would ignore it.
 */
export class StopSignals {
  readonly first: Promise<NodeJS.Signals>;
  readonly second: Promise<NodeJS.Signals>;

  constructor() {
    const resolvers: ((signal: NodeJS.Signals) => void)[] = [];
    this.first = new Promise((resolve) => resolvers.push(resolve));
    this.second = new Promise((resolve) => resolvers.push(resolve));
    for (const signal of ['SIGTERM', 'SIGINT'] as const)
      process.on(signal, () => resolvers.shift()?.(signal));
  }
}
