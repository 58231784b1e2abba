import { setTimeout as sleep } from 'node:timers/promises';
import type { CassandraCluster } from '../test/harness/cassandra/cluster.js';
import { failoverState } from '../test/harness/cassandra/failover-state.js';
import { patiently } from '../test/harness/poll.js';
import type { KaskProcess } from '../test/harness/service/kask.js';
import { SessionModel } from '../test/harness/storage/session-model.js';
import { send } from './client.js';
import { RECOVERY_MS, SESSIONS, underLoad, VALUE_BYTES, WRITE_SHARE } from './failures.js';
import { DATACENTER, type Peer } from './peers.js';
import { failureLines, type Outcome } from './report.js';

const WARM_UP_MS = 20_000;
const OUTAGE_MS = 60_000;

/**
 * Kills all local nodes, and starts them a minute later. Requests are counted until Kask has returned from
 * the other datacenter. The first peer is Kask.
 */
export async function compareLostDatacenter(peers: Peer[], cluster: CassandraCluster): Promise<string[][]> {
  const services = await Promise.all(peers.map((start) => start()));
  const clients = services.map((service, i) => new CheckingClient(service, `service${i}`));
  for (const client of clients) await client.createSessions();
  const requests = clients.map((client) => () => client.request());
  await underLoad(requests, () => sleep(WARM_UP_MS));
  console.error('measuring the loss of all local nodes …');
  const local = cluster.nodes.filter(({ name }) => name.startsWith(DATACENTER));
  const outcomes = await underLoad(requests, async () => {
    await Promise.all(local.map((node) => cluster.kill(node)));
    await sleep(OUTAGE_MS);
    await Promise.all(local.map((node) => cluster.restart(node)));
    await patiently(async () => {
      if ((await failoverState(services[0]!)) === 'remote') throw new Error('Kask has not returned');
    });
    await sleep(RECOVERY_MS);
  });
  const [failed = [], p99 = []] = failureLines('all three are killed for 60 s', outcomes);
  const wrong = outcomes.map((all) => String(all.filter(({ isWrong }) => isWrong).length));
  return [failed, ['', 'wrong answers', ...wrong], p99];
}

/** Has sessions of its own. A SessionModel checks each read. */
class CheckingClient {
  private readonly models = Array.from({ length: SESSIONS }, () => new SessionModel<number>());
  private readonly inWrites = new Set<number>();
  private writes = 0;

  constructor(
    private readonly service: KaskProcess,
    private readonly prefix: string,
  ) {}

  async createSessions(): Promise<void> {
    for (let key = 0; key < SESSIONS; key++) while ((await this.write(key)).hasFailed) await sleep(100);
  }

  /** Writes to one session do not overlap, because either of them could be the last. */
  request(): Promise<Outcome> {
    const key = Math.floor(Math.random() * SESSIONS);
    return Math.random() < WRITE_SHARE && !this.inWrites.has(key) ? this.write(key) : this.read(key);
  }

  private async write(key: number): Promise<Outcome> {
    const number = ++this.writes;
    const acknowledge = this.models[key]!.beginChange(number);
    this.inWrites.add(key);
    const { status, durationMs } = await this.send(key, Buffer.alloc(VALUE_BYTES, `${number} `));
    this.inWrites.delete(key);
    if (status === 201) acknowledge();
    return { hasFailed: status !== 201, durationMs };
  }

  private async read(key: number): Promise<Outcome> {
    const judge = this.models[key]!.beginRead();
    const { status, body, durationMs } = await this.send(key);
    const hasFailed = status !== 200 && status !== 404;
    const isWrong = !hasFailed && judge(status === 200 ? parseInt(body.toString()) : undefined) !== 'ok';
    return { hasFailed, isWrong, durationMs };
  }

  private send(key: number, value?: Buffer) {
    return send(this.service.url(`${this.prefix}:${key}`), value);
  }
}
