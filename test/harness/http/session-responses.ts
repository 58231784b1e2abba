import { readFileSync } from 'node:fs';
import path from 'node:path';
import { parse } from 'yaml';
import { REPOSITORY } from '../repository.js';

const { paths } = parse(readFileSync(path.join(REPOSITORY, 'openapi/kask.yaml'), 'utf8')) as {
  paths: Record<string, Record<string, { responses?: object }>>;
};

/** Each method of the route for sessions with each of its statuses, as the OpenAPI document lists them. */
export const SESSION_RESPONSES = Object.entries(paths['/sessions/v1/{key}']!).flatMap(
  ([method, { responses = {} }]) =>
    Object.keys(responses).map((code) => ({ method: method.toUpperCase(), code: Number(code) })),
);
