import type { ServerResponse } from 'node:http';

/** Headers of every response: sessions must not be cached, nor interpreted as a page or a script. */
export const HEADERS: Readonly<Record<string, string>> = {
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
};

const MAX_REQUEST_ID_LENGTH = 256;

/** The `X-Request-ID` header, for log lines. */
export function requestIdOf(headers: NodeJS.Dict<string | string[]>): string | undefined {
  const id = headers['x-request-id'];
  return typeof id === 'string' && id !== '' ? id.slice(0, MAX_REQUEST_ID_LENGTH) : undefined;
}

/** Makes Node.js close the connection after this response, unless its head is sent already. */
export function closeAfter(response: ServerResponse): void {
  if (!response.headersSent) response.setHeader('connection', 'close');
}
