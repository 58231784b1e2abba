import type { Evaluation } from './promtool.js';

/**
 * Values by series, such as `{ 'http_requests_total{code="200"}': 100 }`. A counter has its increase per
 * second.
 */
export type Metrics = Record<string, number>;

export interface Scrape {
  datacenter: 'eqiad' | 'codfw';
  /** Counted from 0 in each datacenter. */
  process: number;
  minute: number;
}

export const requests = (code: number, method = 'GET') =>
  `http_requests_total{code="${code}",method="${method}"}`;
export const operations = (result: string) =>
  `kask_namespace_operations_total{namespace="other",operation="get",result="${result}"}`;
export const WRITTEN = 'kask_namespace_value_bytes_sum{namespace="other",direction="written"}';

/** The histogram of successful reads. */
export function reads(perSecond: number, slowShare: number): Metrics {
  const labels = 'code="200",method="GET"';
  return {
    [`http_request_duration_seconds_count{${labels}}`]: perSecond,
    [`http_request_duration_seconds_bucket{${labels},le="0.01"}`]: perSecond * (1 - slowShare),
    [`http_request_duration_seconds_bucket{${labels},le="0.025"}`]: perSecond * (1 - slowShare),
  };
}

/** Returns a value for each minute of two datacenters. A counter starts anew after a scrape that lacks it. */
export function scrapeSite(
  metricsAt: (scrape: Scrape) => Metrics,
  { minutes, processes, name = '' }: { minutes: number; processes: number; name?: string },
): Evaluation['series'] {
  const series: Evaluation['series'] = new Map();
  for (const datacenter of ['eqiad', 'codfw'] as const)
    for (let process = 0; process < processes; process++) {
      const target = `job="kask",kubernetes_namespace="${name}",datacenter="${datacenter}",instance="${datacenter}-${process}"`;
      const scrapes = Array.from({ length: minutes + 1 }, (_, minute) =>
        metricsAt({ datacenter, process, minute }),
      );
      for (const metric of new Set(scrapes.flatMap(Object.keys))) {
        const values = scrapes.map((scrape) => scrape[metric]);
        series.set(
          metric.includes('{') ? metric.replace('{', `{${target},`) : `${metric}{${target}}`,
          /_(total|sum|count|bucket)\b/.test(metric) ? counted(values) : values,
        );
      }
    }
  return series;
}

function counted(rates: (number | undefined)[]): (number | undefined)[] {
  let total = 0;
  return rates.map((rate) => {
    total = rate === undefined ? 0 : total + rate * 60;
    return rate === undefined ? undefined : Math.floor(total);
  });
}
