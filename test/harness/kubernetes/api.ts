import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
import type { PodSpec } from './chart-release.js';

export interface KubernetesObject {
  metadata: {
    name: string;
    namespace: string;
    uid: string;
    labels?: Record<string, string>;
    annotations?: Record<string, string>;
    deletionTimestamp?: string;
  };
}

export interface Pod extends KubernetesObject {
  spec: PodSpec & { nodeName?: string; restartPolicy: string; ephemeralContainers?: { name: string }[] };
  status: { phase: string; podIP?: string; ephemeralContainerStatuses?: object[] };
}

/** The API server answered with an error. */
class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

/** A client of the API server. A request takes far less CPU time than a start of kubectl. */
export class KubernetesApi {
  private readonly agent: Agent;

  constructor(
    readonly origin: string,
    ca: Buffer,
    private readonly token: string,
  ) {
    this.agent = new Agent({ ca, keepAlive: true });
  }

  async list<T = KubernetesObject>(path: string): Promise<T[]> {
    return (JSON.parse(await this.send('GET', path)) as { items: T[] }).items;
  }

  /** Returns the body of the response. PATCH takes a JSON merge patch. */
  async send(method: string, path: string, body?: object): Promise<string> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const headers = { authorization: `Bearer ${this.token}`, 'content-type': type };
    const sent = request(this.origin + path, { method, headers, agent: this.agent });
    const [response] = (await once(sent.end(body && JSON.stringify(body)), 'response')) as [IncomingMessage];
    const [status, answer] = [response.statusCode as number, await text(response)];
    if (status >= 300) throw new ApiError(status, `${method} ${path}: ${answer}`);
    return answer;
  }

  close(): void {
    this.agent.destroy();
  }
}
