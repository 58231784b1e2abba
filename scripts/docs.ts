// Writes the dashboard and the generated parts of the pages: what is between
// `<!-- name: arguments -->` and `<!-- end -->`. With `--check`, fails if a file is out of date instead.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { format, resolveConfig } from 'prettier';
import { dashboard } from '../ops/grafana/dashboard.js';
import { problems, requestHeaders, requests, responseHeaders } from './docs/http.js';
import { settings, undocumentedSettings } from './docs/settings.js';

const DASHBOARD = 'charts/kask/files/dashboard.json';
const PAGES = ['docs/run/configuration.md', 'docs/use/http.md'];
const PARTS: Record<string, (names: string) => string[]> = {
  settings,
  requests,
  'request-headers': requestHeaders,
  'response-headers': responseHeaders,
  problems,
};

async function generate(page: string): Promise<string> {
  const text = readFileSync(page, 'utf8').replace(
    /(<!-- ([\w-]+)(?:: (.+?))? -->\n).*?<!-- end -->/gs,
    (_, start: string, part: string, names: string) => {
      const lines = PARTS[part]?.(names);
      if (!lines) throw new Error(`${page} has the unknown part ${part}`);
      return `${start}\n${lines.join('\n')}\n\n<!-- end -->`;
    },
  );
  return formatted(page, text);
}

async function formatted(file: string, text: string): Promise<string> {
  return format(text, { ...(await resolveConfig(file)), filepath: file });
}

/** The content of each generated file. */
const files = new Map<string, string>();
files.set(DASHBOARD, await formatted(DASHBOARD, JSON.stringify(dashboard())));
for (const page of PAGES) files.set(page, await generate(page));
const missing = undocumentedSettings();
if (missing.length > 0) throw new Error(`no page has these settings: ${missing.join(', ')}`);

const outdated = [...files].filter(
  ([file, text]) => !existsSync(file) || readFileSync(file, 'utf8') !== text,
);
if (!process.argv.includes('--check')) for (const [file, text] of outdated) writeFileSync(file, text);
else if (outdated.length > 0)
  throw new Error(`run 'npm run docs': it changes ${outdated.map(([file]) => file).join(', ')}`);
