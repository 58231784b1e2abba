import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { KeyFileWriter } from '../test/harness/storage/key-file-writer.js';
import { fencesOf } from '../test/harness/guides/manual-blocks.js';
import { SettingsSource } from './config/reader/settings-source.js';

const root = path.resolve(__dirname, '..');
const documents = [
  'README.md',
  'SECURITY.md',
  'CONTRIBUTING.md',
  'CHANGELOG.md',
  'charts/kask/README.md',
  ...readdirSync(path.join(root, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.md'))
    .map((file) => path.join('docs', file)),
  ...readdirSync(path.join(root, 'clients'))
    .map((client) => path.join('clients', client, 'README.md'))
    .filter((file) => existsSync(path.join(root, file))),
];

function read(file: string): string {
  return readFileSync(path.join(root, file), 'utf8');
}

/** Returns the targets of links to files, relative to the root. */
function linked(document: string, text: string): string[] {
  const targets = [...text.matchAll(/\]\(([^)\s#]+)[^)]*\)/g)].map(([, target]) => target as string);
  const files = targets.filter((target) => !/^[a-z]+:/.test(target));
  return files.map((target) => path.join(path.dirname(document), target));
}

/** Returns the paths that a text mentions, relative to the root; for `src/modules/*` the folder. */
function named(text: string): string[] {
  const paths = text.matchAll(
    /(?<![\w./-])(?:src|test|docs|ops|config|openapi|scripts|bench|\.ci)\/[\w./-]*\w/g,
  );
  return [...paths].map(([name]) => name);
}

/** Returns the targets of links to headings, relative to the root. */
function anchored(document: string, text: string): string[] {
  return [...text.matchAll(/\]\(([^)\s#:]*\.md)?#([^)\s]+)\)/g)].map(
    ([, file, anchor]) => `${file ? path.join(path.dirname(document), file) : document}#${anchor as string}`,
  );
}

/** Returns the anchors of a document's headings, as GitHub builds them. */
function anchorsOf(document: string): string[] {
  const headings = read(document).matchAll(/^#+ (.+)$/gm);
  return [...headings].map(([, heading = '']) => {
    const words = heading.replace(/\]\([^)]*\)/g, '').replace(/[^\p{L}\p{N} _-]/gu, '');
    return `${document}#${words.toLowerCase().replaceAll(' ', '-')}`;
  });
}

describe.each(documents)('%s', (document) => {
  const text = read(document);

  it('mentions and links to existing files only', () => {
    const files = [...linked(document, text), ...named(text)];
    expect(files.filter((file) => !existsSync(path.join(root, file)))).toEqual([]);
  });

  it('links to existing headings only', () => {
    const links = anchored(document, text).filter((link) => documents.includes(link.split('#')[0] as string));
    expect(links.filter((link) => !anchorsOf(link.split('#')[0] as string).includes(link))).toEqual([]);
  });
});

it('links and mentioned paths are found', () => {
  const texts = documents.map((document) => [document, read(document)] as const);
  expect(texts.flatMap(([document, text]) => linked(document, text))).toContain(
    'docs/change/decisions/0002-lmdb-for-the-embedded-store.md',
  );
  expect(texts.flatMap(([, text]) => named(text))).toContain('docs/run/runbook.md');
});

it('generated parts are up to date', () => {
  const check = () =>
    execFileSync(process.execPath, ['--import', 'tsx', 'scripts/docs.ts', '--check'], {
      cwd: root,
      stdio: 'pipe',
    });
  expect(check).not.toThrow();
});

describe('the release', () => {
  /** Returns the cells for Kask and Go in each table row with this measure. */
  function figures(document: string, measure: string): string[][] {
    const rows = read(document).matchAll(new RegExp(`\\| ${measure}[^|]*\\|([^|]+)\\|([^|]+)\\|`, 'g'));
    return [...rows].map((cells) => cells.slice(1).map((cell) => cell.trim()));
  }

  it('has a test that names each promise of the README', () => {
    const [top = ''] = read('README.md').split('\n## ');
    const promises = [...top.matchAll(/^- \*\*(.+?)\*\*/gm)].map(([, promise]) => promise);
    const tests = ['src', 'test']
      .flatMap((folder) =>
        readdirSync(path.join(root, folder), { recursive: true, encoding: 'utf8' }).map((file) =>
          path.join(folder, file),
        ),
      )
      .filter((file) => file.endsWith('.ts'));
    const names = tests.flatMap((file) =>
      [...read(file).matchAll(/^ *\/\/ README: "(.+)"/gm)].map(([, name]) => name),
    );
    expect(promises).not.toEqual([]);
    expect(new Set(names)).toEqual(new Set(promises));
  });

  it.each([
    { name: 'Kask', column: 0 },
    { name: 'Go', column: 1 },
  ])('has the figures of the performance page for $name in the README', ({ column }) => {
    const measured = (measure: string, row = 0) =>
      figures('docs/change/performance.md', measure)[row]![column]!;
    const stated = (measure: string) => figures('README.md', measure)[0]![column];
    const [failed, sent] = measured('failed requests', 1).split(' of ').map(Number) as [number, number];
    expect(stated('Failed requests')).toBe(`${Math.round((100 * failed) / sent)} %`);
    expect(stated('Latency')).toBe(`${measured('p50')}, ${measured('p99')} ms`);
    expect(stated('CPU time')).toBe(`${(Number(measured('CPU for')) / 1_000).toFixed(1)} ms`);
    expect(stated('Peak memory')).toBe(`${measured('peak memory')} MiB`);
  });

  it('has a section in the changelog', () => {
    const { version } = JSON.parse(read('package.json')) as { version: string };
    expect(read('CHANGELOG.md')).toContain(`\n## [${version}] - `);
  });

  it('has no document that the README does not lead to', () => {
    const reached = new Set(['README.md']);
    for (const document of reached)
      for (const target of linked(document, read(document)))
        if (documents.includes(target)) reached.add(target);
    expect(documents.filter((document) => !reached.has(document))).toEqual([]);
  });
});

describe('the guides for operators', () => {
  const guides = documents.filter((document) => document.startsWith('docs/run/'));

  it('generate each secret on one server only', () => {
    const generating = guides
      .flatMap((guide) => fencesOf(read(guide)))
      .filter(({ text }) => text.includes('openssl rand'));
    expect(generating).not.toEqual([]);
    expect(generating.filter(({ before }) => !before.includes('on one server only'))).toEqual([]);
  });

  it('do not prescribe schema apply, which the role of the service cannot run', () => {
    expect(guides.filter((guide) => /(run|with)\s+\[?`kask schema apply/i.test(read(guide)))).toEqual([]);
  });
});

describe('the settings on a page', () => {
  const pages = ['docs/run/namespaces.md', 'docs/run/move-sessions.md'];
  const examples = pages.flatMap((page) =>
    fencesOf(read(page))
      .filter(({ info }) => info === 'yaml')
      .map(({ line, text }) => [`${page}:${line}`, text] as const),
  );
  let directory: string;
  beforeAll(() => {
    directory = mkdtempSync(path.join(tmpdir(), 'kask-documents-'));
    for (const name of ['keys', 'keys2'])
      new KeyFileWriter().write(path.join(directory, name), ['value a', `row ${name}`]);
  });
  afterAll(() => rmSync(directory, { recursive: true }));

  it.each(examples)('are valid in %s', (_, yaml) => {
    const file = path.join(directory, 'config.yaml');
    writeFileSync(file, yaml.replaceAll('/etc/kask', directory));
    expect(() => new SettingsSource(file, {}).load()).not.toThrow();
  });
});
