import { readFileSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../repository.js';

const FENCE = /^ *```/;

/** A block of commands in the operations manual. */
export interface ManualBlock {
  /** File and line, such as `install.md:12`. */
  place: string;
  heading: string;
  script: string;
  /** Expected output, if the page has it. `…` matches any text. */
  output?: string;
  /** False if a word follows the language of the block, as in `sh not-run-here`. */
  isRun: boolean;
  /** True for `sh two-datacenters`: only recovery.e2e-spec.ts runs such a block. */
  needsTwoDatacenters: boolean;
}

/** The pages in docs/run whose commands are tested. Later pages depend on earlier ones. */
export const MANUAL_PAGES = [
  'install.md',
  'cassandra.md',
  'capacity.md',
  'security.md',
  'encryption.md',
  'backup-and-restore.md',
  'log-out.md',
  'move-sessions.md',
];

export function fencesOfPage(page: string): Fence[] {
  return fencesOf(readFileSync(path.join(REPOSITORY, 'docs/run', page), 'utf8'));
}

/** Returns the text of the first block in a language below a heading. */
export function listingOf(page: string, heading: string, language: string): string {
  const fence = fencesOfPage(page).find((each) => each.heading === heading && each.info === language);
  if (!fence) throw new Error(`${page} has no ${language} block below "${heading}"`);
  return fence.text;
}

export function blocksOf(page: string): ManualBlock[] {
  const fences = fencesOfPage(page);
  return fences.flatMap(({ heading, info, line, text }, i) => {
    if (!/^sh\b/.test(info)) return [];
    const next = fences[i + 1];
    const output = next?.info === 'text' && next.follows === line ? next.text : undefined;
    const place = `${page}:${line}`;
    const needsTwoDatacenters = info === 'sh two-datacenters';
    return [{ place, heading, script: text, output, isRun: info === 'sh', needsTwoDatacenters }];
  });
}

export function installationBlocks(): ManualBlock[] {
  return blocksOf('install.md').filter(({ isRun }) => isRun);
}

/** A fenced code block in Markdown. */
export interface Fence {
  heading: string;
  /** Number of its first line. */
  line: number;
  info: string;
  text: string;
  /** First line of the previous block, if there is no text between them. */
  follows?: number;
}

export function fencesOf(markdown: string): Fence[] {
  const lines = markdown.split('\n');
  const fences: Fence[] = [];
  for (let i = 0, heading = '', previous: number | undefined; i < lines.length; i++) {
    const line = lines[i] as string;
    if (!FENCE.test(line)) {
      if (line.trim() === '') continue;
      heading = /^#+ (.*)/.exec(line)?.[1] ?? heading;
      previous = undefined;
      continue;
    }
    const end = lines.findIndex((each, at) => at > i && FENCE.test(each));
    const indent = line.search(/\S/);
    const text = lines.slice(i + 1, end).map((each) => each.slice(indent));
    fences.push({
      heading,
      line: i + 1,
      info: line.trim().slice(3),
      text: text.join('\n'),
      follows: previous,
    });
    previous = i + 1;
    i = end;
  }
  return fences;
}

/** Returns a pattern for documented output. `…` matches any text, and on a line of its own any lines. */
export function printed(output: string): RegExp {
  const lines = output.split('\n').map((line) => (line.trim() === '…' ? '(?:.*\n)*?.*' : inLine(line)));
  return new RegExp(`^${lines.join('\n')}$`);
}

function inLine(line: string): string {
  return line
    .split('…')
    .map((part) => RegExp.escape(part))
    .join('.*');
}
