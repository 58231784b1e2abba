import { readFileSync } from 'node:fs';
import path from 'node:path';
import { type Metrics, requests, scrapeSite } from '../../harness/monitoring/modelled-site.js';
import { evaluate } from '../../harness/monitoring/promtool.js';
import { REPOSITORY } from '../../harness/repository.js';

jest.setTimeout(120_000);

const BUCKETS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, Infinity];
const CANARY = 'eqiad-0';
const MINUTES = 10;

const guide = readFileSync(path.join(REPOSITORY, 'docs/run/replace-the-go-service.md'), 'utf8');
const comparisons = [
  ...guide.matchAll(/\*\*(\w+)\*\*, as .*?a margin of (\d\.\d+).*?```promql(.*?)```/gs),
].map(([, name = '', limit, expression = '']) => ({
  name,
  limit: Number(limit),
  expression,
  minute: MINUTES,
}));

/** Requests a second and their duration, by method and status. */
type Traffic = Record<string, [perSecond: number, seconds: number]>;

/** Has methods in lower case, and no series for a status that has never occurred. */
const GO: Traffic = {
  'get 200': [97, 0.004],
  'get 404': [3, 0.004],
  'post 201': [35, 0.004],
  'delete 204': [2, 0.04],
};
/** Has twice the requests of a Go pod, and a 99th percentile like that in performance.md. */
const KASK: Traffic = {
  'GET 200': [193, 0.017],
  'GET 404': [7, 0.017],
  'POST 201': [70, 0.017],
  'DELETE 204': [4, 0.09],
};

function metricsOf(traffic: Traffic): Metrics {
  const metrics: Metrics = {};
  for (const [kind, [perSecond, seconds]] of Object.entries(traffic)) {
    const [method, code] = kind.split(' ');
    metrics[requests(Number(code), method)] = perSecond;
    for (const bound of BUCKETS) {
      const labels = `code="${code}",method="${method}",le="${bound === Infinity ? '+Inf' : bound}"`;
      metrics[`http_request_duration_seconds_bucket{${labels}}`] = seconds <= bound ? perSecond : 0;
    }
  }
  return metrics;
}

/** Reads the graphs as the guide says. */
async function reasonsToGoBack(canary: Traffic, go: Traffic): Promise<string[]> {
  const series = scrapeSite(
    ({ datacenter, process }) => metricsOf(`${datacenter}-${process}` === CANARY ? canary : go),
    {
      minutes: MINUTES,
      processes: 2,
      name: 'sessions',
    },
  );
  const { results } = await evaluate({ intervalSeconds: 60, series, queries: comparisons });
  return comparisons.flatMap(({ name, limit }, i) => {
    const lines = results[i]!.map(({ metric, value }) => [metric.instance!, Number(value[1])] as const);
    const { [CANARY]: own = NaN, ...others } = Object.fromEntries(lines);
    if (name === 'Latency' && Number.isNaN(own)) return ['no line'];
    return own > Math.max(0, ...Object.values(others)) + limit ? [name] : [];
  });
}

describe('the queries in step 4 of "Replace the Go service"', () => {
  it.each<[string, Traffic, Traffic]>([
    ['is healthy', {}, {}],
    ['fails a request a minute', { 'GET 503': [1 / 60, 0.004] }, {}],
    ['fails as often as the Go pods', { 'GET 503': [2, 0.004] }, { 'get 500': [1, 0.004] }],
    ['usually misses, as the Go pods do', { 'GET 404': [1000, 0.004] }, { 'get 404': [500, 0.004] }],
    ['is as slow as the Go pods', { 'POST 201': [70, 0.09] }, { 'post 201': [35, 0.09] }],
  ])('accept a canary that %s', async (_, canary, go) => {
    expect(await reasonsToGoBack({ ...KASK, ...canary }, { ...GO, ...go })).toEqual([]);
  });

  it.each<[string, Traffic, string]>([
    ['fails one request in a thousand', { ...KASK, 'GET 504': [0.27, 2.5] }, 'Errors'],
    ['fails all requests', { 'GET 503': [200, 0.001] }, 'Errors'],
    ['fails logouts', { ...KASK, 'DELETE 503': [1, 0.004] }, 'Errors'],
    ['refuses large sessions', { ...KASK, 'POST 413': [1, 0.001] }, 'Errors'],
    ['misses twice as often', { ...KASK, 'GET 404': [12, 0.004] }, 'Misses'],
    ['reads the wrong table', { 'GET 404': [200, 0.004] }, 'Misses'],
    ['reads from the other datacenter', { ...KASK, 'GET 200': [193, 0.035] }, 'Latency'],
    ['gets no requests for sessions', { 'GET 200': [0, 0] }, 'no line'],
    ['is not scraped', {}, 'no line'],
  ])('reject a canary that %s', async (_, canary, reason) => {
    expect(await reasonsToGoBack(canary, GO)).toEqual([reason]);
  });
});
