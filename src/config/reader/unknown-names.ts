import { closest, distance } from 'fastest-levenshtein';
import type { Findings } from './findings.js';
import { allSettings, type SectionClass, settingsOf } from './schema.js';
import { Settings } from '../settings.js';

/** Settings that keep clients out. If a misspelt one were ignored, the service would be open. */
export function restrictsAccess(path: string): boolean {
  return /^(authentication|authorization|tls\.client_(auth|ca|crl))\b/.test(path);
}

/** Reports a name in a section of the file that is not a setting. `content` is what the file has below that name. */
export function reportUnknownName(
  name: string,
  section: { path: string; type: SectionClass; content: unknown },
  findings: Findings,
): void {
  const path = section.path ? `${section.path}.${name}` : name;
  if (name === '<<') return findings.fault(path, 'is a merge key', 'settings that are written out');
  const paths = allSettings(Settings).map(([known]) => known);
  const neighbours = paths.filter((known) => known.startsWith(`${section.path}.`));
  let likely = likelySetting(name, [...neighbours, ...paths]) ?? likelySetting(path, paths);
  // A section, such as `cassandra`, can have an `authentication` of its own.
  if (likely === 'authentication' && section.path && settingsOf(section.type).has(likely))
    likely = `${section.path}.${likely}`;
  if (likely && restrictsAccess(likely) && likelySpelling(lastPartOf(name), [lastPartOf(likely)]))
    return findings.fault(path, 'is not a setting', `${likely} in its place`);
  const meant = accessSectionIn(section.content);
  if (meant) return findings.fault(path, 'is not a setting', `${meant} in its place`);
  // `{password:hunter2}`, without a space, is a name. Next to a secret, only misspelt settings are shown.
  const isNextToSecret = [...settingsOf(section.type).values()].some(({ secret }) => secret);
  const isShown = /^[\w.-]{1,64}$/.test(name) && (likely !== undefined || !isNextToSecret);
  findings.warn(isShown ? path : '(a name that is not shown)', notASetting(likely));
}

/** Recognizes a section that keeps clients out under any name. */
function accessSectionIn(content: unknown): 'authorization' | 'tls' | undefined {
  const has = (part: unknown, ...names: string[]) =>
    part instanceof Map && names.some((name) => part.has(name));
  if (has(content, 'client_ca', 'client_auth', 'client_crl')) return 'tls';
  const hasClient = content instanceof Map && [...content.values()].some((each) => has(each, 'may'));
  return hasClient || has(content, 'clients', 'proxies', 'may') ? 'authorization' : undefined;
}

/** Finds the first setting that a name abbreviates, such as `default_ttl` for `ttl`, or else the nearest spelling. */
export function likelySetting(name: string, paths: readonly string[]): string | undefined {
  const names = paths.map(wordsOf);
  const words = wordsOf(name).split('_');
  const likely =
    names.find((known) => abbreviates(words, known.split('_'))) ?? likelySpelling(wordsOf(name), names);
  return likely && paths[names.indexOf(likely)];
}

export function notASetting(likely: string | undefined): string {
  return `is not a setting and is ignored${likely ? `; did you mean ${likely}?` : ''}`;
}

/** Returns the nearest name, unless it is too different to be what was meant. */
export function likelySpelling(wrong: string, known: readonly string[]): string | undefined {
  const nearest = closest(wrong, known);
  return distance(wrong, nearest) <= Math.max(1, Math.floor(wrong.length / 3)) ? nearest : undefined;
}

function lastPartOf(path: string): string {
  return path.slice(path.lastIndexOf('.') + 1).toLowerCase();
}

function wordsOf(path: string): string {
  return path.replaceAll('.', '_').toLowerCase();
}

function abbreviates(words: readonly string[], full: readonly string[]): boolean {
  let found = 0;
  for (const word of full) if (word === words[found]) found++;
  return found === words.length && full.at(-1) === words.at(-1);
}
