import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';
import { errorCode } from '../../config/files.js';
import type { Settings } from '../../config/settings.js';
import { listen, listenHost } from '../../http/server.js';
import { fail, type Finding, ok, warn } from '../terminal.js';

const HEALTH_TIMEOUT_MS = 3_000;

interface Endpoint {
  setting: string;
  at: { host: string; port: number } | { path: string };
  isTls: boolean;
  /** Whether to check the health: on the management port if there is one, because it requires no client certificate. */
  checksHealth: boolean;
}

/** Checks whether the service can listen, and the health of a service that already does. */
export function listeningFindings(settings: Settings): Promise<Finding[]> {
  return Promise.all(endpointsOf(settings).map(findingOf));
}

function endpointsOf({ listen_socket, listen_address, listen_port, tls, management }: Settings): Endpoint[] {
  const port = (host: string, port: number) => ({ host: listenHost(host), port });
  const sessions = {
    ...(listen_socket
      ? { setting: 'listen_socket', at: { path: listen_socket }, isTls: false }
      : { setting: 'listen_port', at: port(listen_address, listen_port), isTls: tls !== undefined }),
    checksHealth: management === undefined,
  };
  if (!management) return [sessions];
  const at = port(management.listen_address, management.listen_port);
  return [sessions, { setting: 'management.listen_port', at, isTls: false, checksHealth: true }];
}

async function findingOf(endpoint: Endpoint): Promise<Finding> {
  const { setting, at, checksHealth } = endpoint;
  const address = 'path' in at ? at.path : `${at.host}:${at.port}`;
  const code = await listenError(at);
  if (code === undefined) return ok(setting, `${address} is free`);
  if (code !== 'EADDRINUSE')
    return fail(setting, `cannot listen on ${address} (${code})`, `correct ${setting}`);
  return checksHealth ? healthFinding(endpoint, address) : ok(setting, `${address} is in use`);
}

async function listenError(at: Endpoint['at']): Promise<string | undefined> {
  const address =
    'path' in at ? { listen_socket: at.path } : { listen_address: at.host, listen_port: at.port };
  const server = http.createServer();
  try {
    await listen(server, address);
    server.close();
    return undefined;
  } catch (error) {
    return errorCode(error);
  }
}

async function healthFinding(endpoint: Endpoint, address: string): Promise<Finding> {
  const { setting } = endpoint;
  const { version } = await request(endpoint, '/healthz');
  if (typeof version !== 'string') {
    const fix = `find the process with ss -ltnp, or correct ${setting}; if clients need certificates, set management`;
    return warn(setting, `${address} is in use, and the process there has no /healthz`, fix);
  }
  const service = `kask ${version} listens on ${address}`;
  const { error = {} } = (await request(endpoint, '/healthz/ready')) as {
    error?: Record<string, { reason: string }>;
  };
  const reasons = Object.values(error).map(({ reason }) => reason);
  if (reasons.length === 0) return ok(setting, `${service} and is ready`);
  const fix = reasons.join() === 'depooled' ? 'run kask pool' : 'see the other findings';
  return warn(setting, `${service} and is not ready: ${reasons.join('; ')}`, fix);
}

/** Resolves with a JSON document, or an empty object. The certificate needs no check, as the service is on this machine. */
async function request({ at, isTls }: Endpoint, path: string): Promise<Record<string, unknown>> {
  const target = 'path' in at ? { socketPath: at.path } : at;
  const options = {
    ...target,
    path,
    signal: AbortSignal.timeout(HEALTH_TIMEOUT_MS),
    rejectUnauthorized: false,
  };
  try {
    const [response] = (await once((isTls ? https : http).get(options), 'response')) as [
      http.IncomingMessage,
    ];
    return JSON.parse(await text(response)) as Record<string, unknown>;
  } catch {
    return {};
  }
}
