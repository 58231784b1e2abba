import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { eventually } from '../../harness/poll.js';
import { GO_IMAGE, GoServiceSite, imageOf, REPLICAS } from '../../harness/kubernetes/go-service-site.js';
import { HELM_VERSIONS } from '../../harness/kubernetes/programs.js';
import { KubernetesCluster } from '../../harness/kubernetes/kubernetes.js';
import { fencesOf } from '../../harness/guides/manual-blocks.js';
import { REPOSITORY } from '../../harness/repository.js';

jest.setTimeout(600_000);

const KASK_IMAGE = 'docker-registry.example.org/kask:2.0.0';
const GO_PODS = Array<string>(REPLICAS).fill(GO_IMAGE);
const KASK_PODS = Array<string>(REPLICAS).fill(KASK_IMAGE);

const fences = fencesOf(readFileSync(path.join(REPOSITORY, 'docs/run/replace-the-go-service.md'), 'utf8'));
const BLOCKS = [
  'push',
  'saveValues',
  'newValues',
  'shareOfMisses',
  'startCanary',
  'doctor',
  'routeToCanary',
  'widenSelector',
  'upgrade',
  'removeCanary',
  'goBack',
] as const;
const page = Object.fromEntries(BLOCKS.map((name, i) => [name, fences[i]?.text])) as Record<
  (typeof BLOCKS)[number],
  string
>;

let cluster: KubernetesCluster;
let sites: GoServiceSite[];
const before = new Map<GoServiceSite, { objects: object; address: object }>();

/** The sites take each step at the same time, because Helm mostly waits. */
async function onEachSite(action: (site: GoServiceSite) => Promise<unknown>): Promise<void> {
  const results = await Promise.allSettled(sites.map(action));
  const failures = results.flatMap((result, i) =>
    result.status === 'rejected' ? [`${sites[i]?.operator.namespace}: ${String(result.reason)}`] : [],
  );
  if (failures.length > 0) throw new Error(failures.join('\n\n'));
}

/** Waits until exactly these pods receive requests, and no pod is pending. */
function untilServing(site: GoServiceSite, images: string[]): Promise<void> {
  return eventually(async () => {
    expect(await site.servingImages()).toEqual(images.toSorted());
    expect(
      (await site.operator.pods()).filter(({ status }) => status.phase !== 'Running').map(imageOf),
    ).toEqual([]);
  }, 120_000);
}

async function routeToCanary(site: GoServiceSite): Promise<void> {
  await site.operator.run(page.routeToCanary);
  if (!site.options.hasSidecar) await site.operator.run(page.widenSelector);
}

beforeAll(async () => {
  cluster = await KubernetesCluster.start();
  sites = HELM_VERSIONS.flatMap((helm) => [true, false].map((hasSidecar) => ({ helm, hasSidecar }))).map(
    (options, i) => new GoServiceSite(cluster, { ...options, nodePort: 8081 + i }),
  );
  await onEachSite(async (site) => {
    await site.install();
    await untilServing(site, GO_PODS);
    before.set(site, { objects: await site.objects(), address: await site.address() });
  });
});
afterAll(() => cluster?.stop());

// Each test continues where the previous one has ended.
describe('"Replace the Go service" with Helm 3 and 4, with and without the sidecar, as the deploy role', () => {
  it('step 1 starts a canary that receives no requests', () =>
    onEachSite(async (site) => {
      await site.operator.run(page.push);
      await site.operator.run(page.saveValues);
      site.edit(parse(page.newValues) as Record<string, unknown>);
      const notes = await site.operator.run(page.startCanary);
      expect(notes).toMatch(/Ports open to every address[^]*Values without effect/);
      expect(notes).not.toContain('PodSecurity');
      expect(notes).not.toContain('WARNING: the CPU');
      expect((await site.operator.pods('release=canary')).map(imageOf)).toEqual([KASK_IMAGE]);
      await untilServing(site, GO_PODS);
    }));

  it('step 2 is allowed, and finds the pod of the canary', () =>
    onEachSite(async ({ operator }) => {
      // The kubelet runs no command, and answers with the path of the request.
      expect((await operator.attempt(page.doctor)).output).toMatch(/\/exec\/[^/]+\/kask-canary-/);
    }));

  it('step 3 sends requests to the canary', () =>
    onEachSite(async (site) => {
      await routeToCanary(site);
      await untilServing(site, [...GO_PODS, KASK_IMAGE]);
    }));

  it('step 5 restores the Go service if it stalls, so that its pods can be replaced', () =>
    onEachSite(async (site) => {
      site.isStalled = true;
      const { status, output } = await site.operator.attempt(
        page.upgrade.replace('--timeout 5m', '--timeout 5s'),
      );
      site.isStalled = false;
      expect({ status, output }).toEqual({
        status: 1,
        output: expect.stringMatching(/deadline exceeded|timed out/) as string,
      });
      expect(await site.objects()).toMatchObject(before.get(site)?.objects as object);
      await site.operator.run(
        'kubectl --namespace sessions delete pods --selector release=production --wait=false',
      );
      // The restored Service without the sidecar selects by release again.
      await untilServing(site, site.options.hasSidecar ? [...GO_PODS, KASK_IMAGE] : GO_PODS);
    }));

  it('step 5 replaces all pods, and keeps the address and the ports of the Service', () =>
    onEachSite(async (site) => {
      await routeToCanary(site);
      expect(await site.operator.run(page.upgrade)).not.toContain('PodSecurity');
      await site.operator.run(page.removeCanary);
      await untilServing(site, KASK_PODS);
      expect(await site.address()).toEqual(before.get(site)?.address);
    }));

  it('steps 7 to 9 keep the image of Kask', () =>
    onEachSite(async (site) => {
      site.edit({
        main_app: { readiness_probe: undefined, cassandra: { tls: { enable_host_verification: true } } },
        management: { enabled: true },
      });
      await site.operator.run(page.upgrade);
      await untilServing(site, KASK_PODS);
      await eventually(async () => {
        const probes = (await site.operator.pods()).map(({ spec }) => spec.containers[0]?.readinessProbe);
        expect(probes).toMatchObject(
          KASK_PODS.map(() => ({ httpGet: { path: '/healthz/ready', port: 'management' } })),
        );
      }, 120_000);
    }));

  it('"Go back" restores every object of the Go service after scaling and later upgrades, without their history', () =>
    onEachSite(async (site) => {
      await site.operator.run(
        'kubectl --namespace sessions delete secrets --selector owner=helm,status!=deployed',
      );
      await site.operator.run(
        'kubectl --namespace sessions scale deployment kask-production --replicas 5',
        'admin',
      );
      const flags = site.options.helm === 4 ? '--atomic --force-conflicts' : '--atomic';
      await site.operator.run(page.goBack.replace('--atomic', flags));
      await untilServing(site, GO_PODS);
      expect(await site.objects()).toEqual(before.get(site)?.objects);
    }));
});
