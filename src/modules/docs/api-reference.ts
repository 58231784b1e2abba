import { parse } from 'yaml';

const METHODS = ['get', 'head', 'post', 'put', 'patch', 'delete'] as const;
/** The reference names these once, not for each response. */
const COMMON_HEADERS = ['Cache-Control', 'X-Content-Type-Options'];

type Method = (typeof METHODS)[number];
type Reference = { $ref: string };
type Tag = { name: string; description: string };
type Parameter = { name: string; in: string; required?: boolean; description: string };
type Response = { description: string; content?: object; headers?: object };

interface Operation {
  tags: string[];
  summary: string;
  description?: string;
  parameters?: Reference[];
  requestBody?: { description: string };
  responses: Record<string, Reference>;
}

/** The parts of an OpenAPI document that the page shows. */
interface Api {
  info: { description: string };
  tags: Tag[];
  paths: Record<string, Partial<Record<Method, Operation>> & { parameters?: Reference[] }>;
  components: Record<string, Record<string, unknown>>;
}

/** Renders our own OpenAPI document as HTML. */
export function apiReference(document: string): string {
  const api = parse(document) as Api;
  return `
    <div class="prose">
      <p>${text(api.info.description)}</p>
      <p>Every response has ${codes(COMMON_HEADERS)}.</p>
    </div>
    ${api.tags.map((tag) => group(api, tag)).join('')}`;
}

function group(api: Api, { name, description }: Tag): string {
  const operations = Object.entries(api.paths).flatMap(([path, item]) =>
    METHODS.filter((method) => item[method]?.tags.includes(name)).map((method) =>
      operation(api, method, path),
    ),
  );
  return `
    <section class="group" aria-labelledby="${name}">
      <h3 id="${name}">${name}</h3>
      <p>${text(description)}</p>
      ${operations.join('')}
    </section>`;
}

function operation(api: Api, method: Method, path: string): string {
  const item = api.paths[path]!;
  const { summary, description = '', requestBody, responses, ...own } = item[method]!;
  const parameters = [...(item.parameters ?? []), ...(own.parameters ?? [])].map((each) =>
    parameter(resolved(api, each)),
  );
  const statuses = Object.entries(responses).map(([status, each]) => response(status, resolved(api, each)));
  return `
    <details class="operation">
      <summary>
        <span class="method method-${method}">${method.toUpperCase()}</span>
        <code class="path">${path}</code>
        <span class="what">${text(summary)}</span>
      </summary>
      <div class="operation-body">
        <p>${text(description)}</p>
        ${parameters.length > 0 ? `<h4>Parameters</h4><dl>${parameters.join('')}</dl>` : ''}
        ${requestBody ? `<h4>Body</h4><p>${text(requestBody.description)}</p>` : ''}
        <h4>Responses</h4>
        <dl>${statuses.join('')}</dl>
      </div>
    </details>`;
}

function parameter({ name, in: place, required, description }: Parameter): string {
  return `
    <dt><code>${name}</code> <small>${place}${required ? ', required' : ''}</small></dt>
    <dd>${text(description)}</dd>`;
}

function response(status: string, { description, content = {}, headers = {} }: Response): string {
  const ownHeaders = Object.keys(headers).filter((name) => !COMMON_HEADERS.includes(name));
  return `
    <dt><code>${status}</code></dt>
    <dd>${text(description)} <small>${codes([...Object.keys(content), ...ownHeaders])}</small></dd>`;
}

function resolved<T>(api: Api, { $ref }: Reference): T {
  const [, , kind = '', name = ''] = $ref.split('/');
  return api.components[kind]?.[name] as T;
}

function codes(names: string[]): string {
  return names.map((name) => `<code>${name}</code>`).join(', ');
}

/** Escapes text and marks what stands between backticks as code. */
function text(source: string): string {
  const escaped = source.replace(/[&<]/g, (character) => `&#${character.charCodeAt(0)};`);
  return escaped.replace(/`([^`]+)`/g, '<code>$1</code>');
}
