import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { REPOSITORY } from '../repository.js';
import { fencesOf } from './manual-blocks.js';

const PAGES = ['*.md', 'docs/**/*.md', 'clients/*/*.md', 'charts/**/*.md', 'charts/**/NOTES.txt'];

/** A block, or code in a sentence, that runs `kubectl`. */
export interface KubectlCommand {
  page: string;
  script: string;
  /** The first words of each call without its options, such as `create secret, patch secret`. */
  verbs: string;
}

/** Returns the `kubectl` commands of all documents. A page's repetitions count once. */
export function kubectlCommands(): KubectlCommand[] {
  return globSync(PAGES, { cwd: REPOSITORY })
    .toSorted()
    .flatMap((page) => {
      const text = readFileSync(path.join(REPOSITORY, page), 'utf8');
      const scripts = new Set(page.endsWith('.md') ? codeOf(text) : text.split('\n'));
      return [...scripts]
        .filter((script) => /\bkubectl\s/.test(script))
        .map((script) => ({ page, script, verbs: verbsOf(script) }));
    });
}

function codeOf(markdown: string): string[] {
  const prose = markdown.replace(/^ *```[^]*?^ *```/gm, '');
  const inSentences = [...prose.matchAll(/`([^`]+)`/g)].map(([, code = '']) => code.replace(/\s+/g, ' '));
  return [...fencesOf(markdown).map(({ text }) => text), ...inSentences];
}

function verbsOf(script: string): string {
  const calls = script.matchAll(/\bkubectl(?: -\S+ \S+)*((?: [a-z][a-z-]*){0,2})/g);
  return [...calls].map(([, words = '']) => words.trim()).join(', ');
}
