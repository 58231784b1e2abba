import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { eventually } from '../../harness/poll.js';
import { CHART, type Manifest, productionValues, render } from '../../harness/kubernetes/helm.js';
import type { Operator } from '../../harness/kubernetes/operator.js';
import { HELM_VERSIONS, type HelmVersion } from '../../harness/kubernetes/programs.js';
import { KubernetesCluster, type User } from '../../harness/kubernetes/kubernetes.js';
import { fencesOf } from '../../harness/guides/manual-blocks.js';
import { REPOSITORY } from '../../harness/repository.js';

jest.setTimeout(600_000);

const README = 'charts/kask/README.md';
const UPGRADE =
  'helm upgrade --install production charts/kask --namespace sessions --set allowEveryClient=true';

/** Returns the code blocks of a page in a language, or only those below a heading. */
function blocks(page: string, language: string, heading?: string): string[] {
  return fencesOf(readFileSync(path.join(REPOSITORY, page), 'utf8'))
    .filter((fence) => fence.info === language && (heading === undefined || fence.heading === heading))
    .map(({ text }) => text);
}

let cluster: KubernetesCluster;
beforeAll(async () => {
  cluster = await KubernetesCluster.start();
});
afterAll(() => cluster.stop());

async function operatorIn(namespace: string, helm: HelmVersion, user?: User): Promise<Operator> {
  await cluster.createNamespace(namespace);
  return cluster.operator({ helm, namespace, user });
}

describe.each(HELM_VERSIONS)('the README of the chart with Helm %d', (helm) => {
  const commands = blocks(README, 'sh');
  const [image = '', namespace = '', secrets = '', install = '', check = '', cleanUp = ''] = commands;
  const [revoke = '', restart = ''] = commands.slice(-2);
  let operator: Operator;
  beforeAll(() => {
    operator = cluster.operator({ helm, namespace: `readme-${helm}` });
    // There is no registry. image.e2e-spec.ts builds the image.
    operator.write('bin/docker', '#!/bin/sh\necho "$@"');
    operator.write('kask.password', 'hunter2');
    operator.write('admin.password', 'hunter3');
    operator.write('values.yaml', blocks(README, 'yaml', 'Install').join('\n'));
  });

  it('installs the pushed image, and passes the Helm test', async () => {
    expect(commands).toHaveLength(8);
    const [, built, pushed] = /^build --tag (\S+) \.\npush (\S+)\n$/.exec(await operator.run(image)) ?? [];
    expect(built).toBe(pushed);
    await operator.run(namespace, 'admin');
    await cluster.restrict(operator.namespace);
    await operator.run(secrets);
    const installed = await operator.run(install);
    expect(installed).toContain('STATUS: deployed');
    expect(installed).not.toMatch(/PodSecurity|without effect/);
    expect(await operator.run(check)).toMatch(/successfully rolled out.*Phase: +Succeeded/s);
    const pods = await operator.pods('app=kask');
    expect(pods.map(({ spec }) => spec.containers[0]?.image)).toEqual([pushed, pushed]);
  });

  it("gives later images no access to the superuser's password", async () => {
    await operator.run(cleanUp);
    expect(await operator.run('kubectl --namespace sessions get secrets')).not.toContain('cassandra-admin');
    for (const values of ['--reuse-values', '--values values.yaml'])
      expect(await operator.run(`${UPGRADE} ${values} --dry-run=client`)).not.toContain('cassandra-admin');
  });

  it.each(['--reuse-values', '--reset-then-reuse-values', '--values clients.yaml'])(
    'revokes a client with %s',
    async (option) => {
      const web = 'spiffe://prod.example/ns/mediawiki/sa/web';
      const admin = await operatorIn(`revoke-${helm}-${option.length}`, helm, 'admin');
      admin.write(
        'clients.yaml',
        JSON.stringify({
          config: { authorization: { clients: { [web]: { may: ['read'], keys: ['a*'] } } } },
        }),
      );
      await admin.run(`${UPGRADE} --values clients.yaml`);
      await admin.run(revoke.replace('--reuse-values', option));
      const maps = await cluster.api.list<{ data: Record<string, string> }>(
        `/api/v1/namespaces/${admin.namespace}/configmaps`,
      );
      const config: unknown = parse(maps.flatMap(({ data }) => data['config.yaml'] ?? []).join());
      expect(config).toMatchObject({
        authentication: 'required',
        authorization: { clients: { [web]: { may: [] } } },
      });
    },
  );

  it('restarts the pods', async () => {
    const names = async () => (await operator.pods('app=kask')).map(({ metadata }) => metadata.name);
    const before = await names();
    await operator.run(restart);
    await eventually(async () => {
      const isOld = (await names()).map((name) => before.includes(name));
      expect(isOld).toEqual([false, false]);
    });
  });
});

describe.each(HELM_VERSIONS)('with Helm %d', (helm) => {
  it('`helm test --logs` prints the log of a test that passed, also the second time', async () => {
    const operator = await operatorIn(`logs-${helm}`, helm);
    await operator.run('kubectl --namespace sessions create serviceaccount kask');
    await operator.run(`${UPGRADE} --set schema.enabled=true,serviceAccountName=kask,podLabels.team=7`);
    const test = () => operator.run('helm test production --namespace sessions --logs');
    for (const output of [await test(), await test()])
      expect(output).toContain(`/containerLogs/logs-${helm}/kask-production-test/test`);
  });

  it("installs a release with variables that have the names of the chart's", async () => {
    const operator = await operatorIn(`variables-${helm}`, helm);
    const env = ['NODE_OPTIONS', 'SERVICE_IDENTIFIER'].map((name) => ({ name, value: '--disable-sigusr1' }));
    const values = { main_app: { env }, service: { ipFamilyPolicy: 'PreferDualStack' } };
    operator.write('own.yaml', JSON.stringify(values));
    expect(await operator.run(`${UPGRADE} --values own.yaml`)).not.toMatch(/hides previous definition/);
    const services = await cluster.api.list(`/api/v1/namespaces/${operator.namespace}/services`);
    expect(services).toMatchObject([{ spec: values.service }]);
  });

  it.each([
    'secrets.encryption.existingSecret',
    'config.encryption.key_file',
    'main_app.cassandra.cluster_name',
    'main_app.cassandra.tls.ca',
  ])('null cannot override %s', async (name) => {
    const operator = cluster.operator({ helm, namespace: 'default', user: 'admin' });
    await expect(operator.run(`${UPGRADE} --set ${name}=a --set ${name}=null`)).rejects.toThrow(
      `${name} is null`,
    );
  });
});

it('the main README has only commands from the README of the chart', () => {
  const lines = (page: string, heading: string) => blocks(page, 'sh', heading).join('\n').split('\n');
  const short = lines('README.md', 'Kubernetes');
  expect(lines(README, 'Install').filter((line) => short.includes(line))).toEqual(short);
});

it('the documented `kubectl debug` adds a container with the user of the image', async () => {
  const operator = await operatorIn('debug', 4);
  await operator.run(UPGRADE);
  await eventually(async () => expect(await operator.pods()).toHaveLength(2));
  const name = (await operator.pods())[0]?.metadata.name ?? '';
  const [command = ''] = blocks('docs/run/operations.md', 'sh', 'The image');
  // Only a kubelet can attach a terminal.
  await operator.run(`${command.replace('POD', name)} --attach=false`, 'admin');
  const pod = (await operator.pods()).find(({ metadata }) => metadata.name === name);
  // The kubelet would refuse to start Debian's default user, root.
  const [, user] = /^USER (\d+)/m.exec(readFileSync(path.join(REPOSITORY, 'Dockerfile'), 'utf8')) ?? [];
  expect(pod?.spec.ephemeralContainers).toMatchObject([{ securityContext: { runAsUser: Number(user) } }]);
});

describe('the API server under Pod Security "restricted"', () => {
  let operator: Operator;
  beforeAll(async () => {
    operator = await operatorIn('sessions', 4, 'admin');
    await operator.run('kubectl --namespace sessions create serviceaccount kask');
  });

  function dryRun(manifests: Manifest[]): Promise<string> {
    // The cluster does not have the definitions of the Prometheus operator.
    const items = manifests.filter(({ apiVersion }) => !apiVersion.startsWith('monitoring.coreos.com/'));
    operator.write('manifests.json', JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
    // Pod Security only warns about the pod template of a Deployment or Job.
    const strict = '--dry-run=server --validate=strict --warnings-as-errors';
    return operator.run(`kubectl --namespace sessions create ${strict} --filename manifests.json`);
  }

  const examples = readdirSync(path.join(CHART, 'ci')).filter((file) => file.endsWith('.yaml'));
  const production = productionValues('sessionstore', 'eqiad');

  it.each<[string, () => Manifest[]]>([
    ...examples.map((file): [string, () => Manifest[]] => [
      `ci/${file}`,
      () => render({}, { files: [path.join(CHART, 'ci', file)] }),
    ]),
    ['ci/production', () => render({}, { files: production })],
    ['the sidecar for Kubernetes 1.27', () => render({}, { files: production, kubernetes: '1.27' })],
    [
      'the values in the README',
      () => blocks(README, 'yaml').flatMap((text) => render(parse(text) as object)),
    ],
  ])('accepts %s', async (_, manifests) => {
    expect(await dryRun(manifests())).toContain('deployment.apps/kask-production created');
  });

  it('rejects a container that can gain privileges', async () => {
    const manifests = render({ securityContext: { allowPrivilegeEscalation: true } });
    await expect(dryRun(manifests.filter(({ kind }) => kind === 'Deployment'))).rejects.toThrow(
      'PodSecurity',
    );
  });
});

describe('the scheduler', () => {
  /** Installs six pods on new nodes of unequal size, and returns the number of pods on each node. */
  async function placement(pool: string, nodes: { cpu: number; zone?: string }[]): Promise<number[]> {
    for (const [i, { cpu, zone }] of nodes.entries()) {
      await cluster.addNode(`${pool}-${i}`, { pool, ...(zone && { 'topology.kubernetes.io/zone': zone }) });
      await cluster.api.send('PATCH', `/api/v1/nodes/${pool}-${i}/status`, {
        status: { allocatable: { cpu } },
      });
    }
    const operator = await operatorIn(pool, 4);
    await operator.run(`${UPGRADE} --set resources.replicas=6,affinity.nodeSelector.pool=${pool}`);
    const placed = async () => (await operator.pods()).flatMap(({ spec }) => spec.nodeName ?? []);
    await eventually(async () => expect(await placed()).toHaveLength(6));
    const names = await placed();
    return nodes.map((_, i) => names.filter((name) => name === `${pool}-${i}`).length);
  }

  it('spreads pods over nodes without zone labels', async () => {
    expect(await placement('plain', [{ cpu: 64 }, { cpu: 8 }, { cpu: 8 }])).toEqual([2, 2, 2]);
  });

  it('spreads pods over zones, and over the nodes in each', async () => {
    const [large, small] = [
      { cpu: 64, zone: 'a' },
      { cpu: 16, zone: 'b' },
    ];
    const counts = await placement('zoned', [large, large, small, small]);
    expect([counts.slice(0, 2).sort(), counts.slice(2).sort()]).toEqual([
      [1, 2],
      [1, 2],
    ]);
  });
});

describe.each(HELM_VERSIONS)('autoscaling with Helm %d', (helm) => {
  const AUTOSCALED = `${UPGRADE} --set autoscaling.enabled=true,autoscaling.maxReplicas=8`;
  const ROLLBACK = 'helm rollback production --namespace sessions';
  /** Uses the same subresource as the autoscaler, which has no metrics here. */
  const scale = (pods: number) =>
    `kubectl --namespace sessions scale deployment kask-production --replicas ${pods}`;

  /** Returns the number of pods that the Deployment asks for after each command. */
  async function replicasAfter(namespace: string, commands: string[]): Promise<(number | undefined)[]> {
    const operator = await operatorIn(namespace, helm, 'admin');
    const path = `/apis/apps/v1/namespaces/${namespace}/deployments`;
    const replicas = [];
    for (const command of commands) {
      await operator.run(command);
      replicas.push((await cluster.api.list<{ spec: { replicas: number } }>(path))[0]?.spec.replicas);
    }
    return replicas;
  }

  it('keeps the number of pods in an upgrade and a rollback', async () => {
    const commands = [AUTOSCALED, scale(2), AUTOSCALED, AUTOSCALED, scale(8), ROLLBACK];
    expect(await replicasAfter(`autoscaled-${helm}`, commands)).toEqual([1, 2, 2, 2, 8, 8]);
  });

  it('removes no pods if it is enabled after the installation', async () => {
    const force = helm === 4 ? ' --force-conflicts' : '';
    const commands = [UPGRADE, AUTOSCALED, scale(3), AUTOSCALED + force, scale(6), ROLLBACK + force];
    expect(await replicasAfter(`switched-${helm}`, commands)).toEqual([2, 8, 3, 8, 6, 8]);
  });
});
