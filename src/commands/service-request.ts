import { once } from 'node:events';
import { get as getHttp, type IncomingMessage } from 'node:http';
import { get as getHttps } from 'node:https';
import { text } from 'node:stream/consumers';
import { isEveryAddress } from '../config/addresses.js';
import type { ManagementSettings } from '../config/settings.js';

const TIMEOUT_MS = 5_000;

/** The port has neither refused the request nor answered it. */
export class NoAnswerError extends Error {}

/** Returns the origin of a port of the service that runs on this machine. */
export function originOf(
  scheme: 'http' | 'https',
  { listen_address, listen_port }: ManagementSettings,
): string {
  return `${scheme}://${hostOf(listen_address)}:${listen_port}`;
}

/** Resolves with the body of a page of the service. Rejects with the reason if there is no answer, or an unexpected status. */
export async function requestPage(
  url: string,
  { socketPath, statuses = [200] }: { socketPath?: string; statuses?: number[] } = {},
): Promise<string> {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  // The certificate of the service rarely names its local address, and the request contains no secret.
  const options = { socketPath, signal, agent: false, rejectUnauthorized: false };
  try {
    const request = (url.startsWith('https:') ? getHttps : getHttp)(url, options);
    // An error after the head of the response also ends its body.
    request.on('error', () => undefined);
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    const body = await text(response);
    if (statuses.includes(response.statusCode!)) return body;
    throw new Error(`status ${response.statusCode}`);
  } catch (error) {
    throw signal.aborted ? new NoAnswerError(`timeout after ${TIMEOUT_MS / 1000} s`) : error;
  }
}

/** A service that listens on all addresses also listens on loopback. */
function hostOf(address: string): string {
  if (isEveryAddress(address) || address === 'localhost') return '127.0.0.1';
  return address.includes(':') ? `[${address}]` : address;
}
