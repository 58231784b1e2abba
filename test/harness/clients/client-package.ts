import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { createFreshClone, runInClone } from '../guides/fresh-clone.js';
import { fencesOf } from '../guides/manual-blocks.js';
import { REPOSITORY } from '../repository.js';

const README = readFileSync(path.join(REPOSITORY, 'clients/typescript/README.md'), 'utf8');

/** Returns the code below a heading of the README, with another origin of Kask if one is given. */
export function nodeClientBlock(heading: string, origin = 'http://127.0.0.1:8080'): string {
  const block = fencesOf(README).find((fence) => fence.heading === heading);
  if (!block) throw new Error(`The README has no code below "${heading}"`);
  return `${block.text}\n`.replace('http://127.0.0.1:8080', origin);
}

/**
 * Creates a CommonJS application in `shop` below `directory`, and installs the client there as its README
 * says. `packages` are the directories of the other dependencies, by name.
 */
export function installNodeClient(directory: string, packages: Record<string, string>): void {
  const dependencies = Object.fromEntries(Object.entries(packages).map(([name, at]) => [name, `file:${at}`]));
  mkdirSync(path.join(directory, 'shop'));
  writeFileSync(path.join(directory, 'shop/package.json'), JSON.stringify({ dependencies }));
  // npm would run `prepare` of the linked packages.
  writeFileSync(path.join(directory, 'shop/.npmrc'), 'ignore-scripts=true\n');
  const clone = path.join(directory, 'kask');
  createFreshClone(clone);
  runInClone(clone, `npm ci\n${nodeClientBlock('Install')}`);
}

/** Prepares the example of a login in a fresh clone, and returns the path of its program. */
export function buildLoginExample(clone: string): string {
  createFreshClone(clone);
  runInClone(clone, 'npm ci && npm run build:clients');
  return path.join(clone, 'clients/typescript/examples/login/server.mjs');
}
