import { Injectable } from '@nestjs/common';
import { Counter, type Metric, Registry } from 'prom-client';

/** Upper bounds of the buckets, in seconds; existing dashboards expect these. */
const SECONDS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1];

export interface Sample {
  labels: Record<string, string>;
  value: number;
  /** If it differs from the name of the metric, as in histograms. */
  metricName?: string;
}

/**
 * The observations of a histogram for one combination of labels. prom-client would look up the labels on each observation.
 */
export class Tally {
  count = 0;
  private sum = 0;
  private readonly buckets: number[];

  constructor(private readonly bounds: readonly number[] = SECONDS) {
    this.buckets = new Array<number>(bounds.length + 1).fill(0);
  }

  observe(amount: number): void {
    const { bounds } = this;
    let bucket = 0;
    while (bucket < bounds.length && amount > (bounds[bucket] as number)) bucket++;
    (this.buckets[bucket] as number)++;
    this.sum += amount;
    this.count++;
  }

  samples(name: string, labels: Record<string, string>): Sample[] {
    let value = 0;
    const buckets = this.buckets.map((count, i) => {
      value += count;
      const le = String(this.bounds[i] ?? '+Inf');
      return { metricName: `${name}_bucket`, labels: { le, ...labels }, value };
    });
    return [
      ...buckets,
      { metricName: `${name}_sum`, labels, value: this.sum },
      { metricName: `${name}_count`, labels, value: this.count },
    ];
  }
}

export interface LabelledTally {
  labels: Record<string, string>;
  tally: Tally;
}

/**
 * Registers metrics, which docs/run/metrics.md describes. Labels may only have a bounded number of values. Metrics of the hot
 * path are plain numbers, and are read at each scrape.
 */
@Injectable()
export class Metrics {
  constructor(private readonly registry: Registry) {}

  /** Registers a gauge that is read at each scrape. */
  gauge(name: string, help: string, read: () => number | Sample[]): void {
    this.register({ type: 'gauge', name, help }, () => {
      const value = read();
      return typeof value === 'number' ? [{ labels: {}, value }] : value;
    });
  }

  /** Registers a counter that is read at each scrape. */
  counts(name: string, help: string, read: () => Sample[]): void {
    this.register({ type: 'counter', name, help }, read);
  }

  /** Registers a histogram that is read at each scrape. */
  histogram(name: string, help: string, read: () => LabelledTally[]): void {
    this.register({ type: 'histogram', name, help }, () =>
      read().flatMap(({ labels, tally }) => tally.samples(name, labels)),
    );
  }

  /** Registers a counter that is incremented by the caller. */
  counter(name: string, help: string, labelNames: string[] = []): Counter {
    return new Counter({ name, help, labelNames, registers: [this.registry] });
  }

  private register(metric: { type: string; name: string; help: string }, read: () => Sample[]): void {
    const get = () => Promise.resolve({ ...metric, aggregator: 'sum', values: read() });
    // The registry uses no other members of a metric.
    this.registry.registerMetric({ name: metric.name, get, reset: () => undefined } as unknown as Metric);
  }
}

/** Samples of numbers that are kept by the values of one label. */
export function samplesBy(label: string, numbers: Readonly<Record<string, number>>): Sample[] {
  return Object.entries(numbers).map(([key, value]) => ({ labels: { [label]: key }, value }));
}
