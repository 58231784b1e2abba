import { Agent, request } from 'node:http';

/** Longer than the time limit of Kask, so that its errors count with their duration. */
export const CLIENT_TIMEOUT_MS = 3_000;
const agent = new Agent({ keepAlive: true });

interface Reply {
  /** 0 if there was no complete response. */
  status: number;
  body: Buffer;
  durationMs: number;
}

/**
 * Stores the value, or reads the session if there is no value. Does not use `fetch`, which needs so much CPU
 * time that the client itself would delay requests beside busy nodes.
 */
export function send(url: string, value?: Buffer): Promise<Reply> {
  const sentAt = performance.now();
  const chunks: Buffer[] = [];
  return new Promise((resolve) => {
    const end = (status: number) =>
      resolve({ status, body: Buffer.concat(chunks), durationMs: performance.now() - sentAt });
    const sent = request(url, { agent, method: value ? 'POST' : 'GET', timeout: CLIENT_TIMEOUT_MS });
    sent.on('response', (response) => {
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('close', () => end(response.complete ? response.statusCode! : 0));
    });
    sent.on('timeout', () => sent.destroy()).on('error', () => end(0));
    sent.end(value);
  });
}
