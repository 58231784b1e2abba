const MAX_REQUEST_ID_LENGTH = 256;

/** The `X-Request-ID` header, for log lines. */
export function parseRequestId(headers: NodeJS.Dict<string | string[]>): string | undefined {
  const id = headers['x-request-id'];
  return typeof id === 'string' && id !== '' ? id.slice(0, MAX_REQUEST_ID_LENGTH) : undefined;
}
