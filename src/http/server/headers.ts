import type { ServerResponse } from 'node:http';

/** Headers of every response: sessions must not be cached, nor interpreted as a page or a script. */
export const COMMON_HEADERS: Readonly<Record<string, string>> = {
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
};

/** Makes Node.js close the connection after this response, unless its head is sent already. */
export function closeAfter(response: ServerResponse): void {
  if (!response.headersSent) response.setHeader('connection', 'close');
}
