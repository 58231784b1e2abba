import { readFileSync } from 'node:fs';
import { parse } from 'yaml';

interface Reference {
  $ref: string;
}
interface Parameter {
  name: string;
  in: string;
  description: string;
}
interface Operation {
  summary: string;
  parameters?: Reference[];
  responses: Record<string, Reference | Response>;
}
interface Response {
  description: string;
  headers?: Record<string, Reference | { description: string }>;
  content?: Record<string, { schema?: { allOf?: { properties?: { type?: { enum?: string[] } } }[] } }>;
}

const METHODS = ['get', 'head', 'post', 'put', 'patch', 'delete'];
const api = parse(readFileSync('openapi/kask.yaml', 'utf8')) as {
  paths: Record<string, Record<string, Operation> & { parameters?: Reference[] }>;
};
const operations = Object.entries(api.paths).flatMap(([path, item]) =>
  METHODS.filter((method) => item[method]).map((method) => ({
    ...item[method]!,
    parameters: [...(item.parameters ?? []), ...(item[method]!.parameters ?? [])],
    method: method.toUpperCase(),
    path,
  })),
);
const onSessions = operations.filter(({ path }) => path.includes('{key}'));

/** Lists the requests for sessions, below the default `base_uri`. */
export function requests(): string[] {
  const rows = onSessions.map(({ method, path, summary, responses }) => {
    const successes = Object.keys(responses).filter((status) => status < '300');
    return `| \`${method} ${path.replace('/sessions/v1/', '/v1/')}\` | ${summary} | ${successes.join(', ')} |`;
  });
  return ['| Request | Result | Status |', '| --- | --- | --- |', ...rows];
}

export function requestHeaders(): string[] {
  const methodsOf = new Map<Parameter, string[]>();
  for (const { method, path, parameters } of onSessions)
    for (const parameter of parameters.map(resolved<Parameter>))
      if (parameter.in === 'header')
        methodsOf.set(parameter, [...(methodsOf.get(parameter) ?? []), path.split('{key}')[1] || method]);
  const lines = [...methodsOf].map(([{ name, description }, methods]) => {
    const only = methods.length < onSessions.length ? ` (${methods.join(', ')})` : '';
    return `- \`${name}\`${only}: ${description}`;
  });
  return lines.sort();
}

export function responseHeaders(): string[] {
  const headers = onSessions
    .flatMap(({ responses }) => Object.values(responses).map(resolved<Response>))
    .flatMap((response) => Object.entries(response.headers ?? {}));
  return [...new Map(headers)].map(([name, header]) => `- \`${name}\`: ${resolved(header).description}`);
}

export function problems(): string[] {
  // The read of a session comes last, so that the page has its descriptions.
  return problemsOf([...operations, api.paths['x-other-methods'] as unknown as Operation, onSessions[0]!]);
}

/**
 * Lists the responses that have a problem type, by status. If responses have the same types, the last one is
 * listed.
 */
export function problemsOf(described: Pick<Operation, 'responses'>[]): string[] {
  const responses = described
    .flatMap((operation) => Object.entries(operation.responses))
    .flatMap(([status, reference]) => {
      const { description, content = {} } = resolved<Response>(reference);
      const types = Object.values(content)[0]?.schema?.allOf?.[1]?.properties?.type?.enum ?? [];
      return types.length > 0 ? [{ status, description, types }] : [];
    });
  const byTypes = new Map(responses.map((response) => [response.types.join(), response]));
  return [...byTypes.values()]
    .sort((a, b) => Number(a.status) - Number(b.status))
    .map(({ status, types, description }) => {
      const names = types.map((type) => `\`${type.replace(/.*\//, '')}\``);
      return `- **${status}** ${names.join(', ')}: ${description}`;
    });
}

function resolved<T>(item: T | Reference): T {
  if (!(item as Partial<Reference>).$ref) return item as T;
  const names = (item as Reference).$ref.split('/').slice(1);
  return names.reduce<unknown>((node, name) => (node as Record<string, unknown>)[name], api) as T;
}
