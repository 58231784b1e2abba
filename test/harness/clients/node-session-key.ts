import { hash } from 'node:crypto';

/** Returns the key under which KaskStore stores a new session. */
export const nodeSessionKey = (id: string, prefix = 'sess:'): string =>
  `${prefix}sha256:${hash('sha256', id)}`;
