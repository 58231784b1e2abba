import { listingOf } from '../../harness/guides/manual-blocks.js';
import { undocumentedMetrics } from '../../harness/monitoring/documented-metrics.js';
import { type Metrics, type Scrape, scrapeSite } from '../../harness/monitoring/modelled-site.js';
import { evaluate } from '../../harness/monitoring/promtool.js';

jest.setTimeout(120_000);

/** The minute of the query. */
const NOW = 180;
const expression = listingOf('security.md', 'Replace the CA', 'promql');

/** The period in which a client has sent requests to a process, in minutes. Both CAs have the same name. */
function used(keyId: 'old' | 'new', [from, to]: [number, number], { minute }: Scrape): Metrics {
  if (minute < from || minute > to + 60) return {};
  const labels = `client="web",issuer="CN=Clients",issuer_key_id="${keyId}"`;
  return { [`kask_client_certificate_last_used_timestamp_seconds{${labels}}`]: Math.min(minute, to) * 60 };
}

const switchedAt = (minute: number, scrape: Scrape) => ({
  ...used('old', [0, minute], scrape),
  ...used('new', [minute, NOW], scrape),
});
const isFirst = ({ datacenter, process }: Scrape) => datacenter === 'eqiad' && process === 0;

const SITES: Record<string, [(scrape: Scrape) => Metrics, string[]]> = {
  'has not changed its certificate': [(scrape) => used('old', [0, NOW], scrape), ['old']],
  'has changed it five minutes ago': [(scrape) => switchedAt(NOW - 5, scrape), ['new', 'old']],
  'has changed it eleven minutes ago': [(scrape) => switchedAt(NOW - 11, scrape), ['new']],
  'keeps the old certificate on one connection': [
    (scrape) => (isFirst(scrape) ? used('old', [0, NOW], scrape) : switchedAt(10, scrape)),
    ['new', 'old'],
  ],
  'has been idle for hours': [(scrape) => used('old', [5, 5], scrape), ['old']],
  'has been idle since a restart of all processes': [
    (scrape) => (scrape.minute < 20 ? used('old', [0, 19], scrape) : {}),
    ['old'],
  ],
  'has come back with a new certificate, to another process': [
    (scrape) => (isFirst(scrape) ? used('old', [5, 5], scrape) : used('new', [100, 100], scrape)),
    ['new'],
  ],
};

describe('the query in "Replace the CA"', () => {
  let listed: Record<string, string>[];

  // Each site is a Kubernetes namespace of one Prometheus, so the query has to keep them apart.
  beforeAll(async () => {
    const series = Object.values(SITES).flatMap(([site], i) => [
      ...scrapeSite(site, { minutes: NOW, processes: 2, name: String(i) }),
    ]);
    const queries = [{ expression, minute: NOW }];
    const { results } = await evaluate({
      intervalSeconds: 60,
      evaluationSeconds: 3_600,
      series: new Map(series),
      queries,
    });
    listed = results[0]!.map(({ metric }) => metric);
  });

  it.each(Object.keys(SITES).map((name, i) => [name, i] as const))(
    'lists the issuers of a client that %s',
    (name, i) => {
      const own = listed.filter(({ kubernetes_namespace }) => kubernetes_namespace === String(i));
      expect(own.map(({ issuer_key_id }) => issuer_key_id).sort()).toEqual(SITES[name]![1]);
    },
  );

  it('uses documented metrics', () => expect(undocumentedMetrics(expression, [])).toEqual([]));
});
