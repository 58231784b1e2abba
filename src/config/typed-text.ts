/** Matches a character that looks like a blank or like nothing, as in text that is copied from a web page. */
export const INVISIBLE = /(?![ \t\r\n])[\p{Cc}\p{Cf}\p{Z}]/u;

/** Removes the empty lines around a secret, which editors and `echo` add. Blanks may belong to it. */
export function withoutEmptyLines(text: string): string {
  const lines = text.split(/\r\n?|\n/);
  const isFilled = (line: string): boolean => line.trim() !== '';
  return lines.slice(lines.findIndex(isFilled), lines.findLastIndex(isFilled) + 1).join('\n');
}

/**
 * Describes a character of a secret that its owner has probably not meant to type, in words that follow the
 * name of the secret. Returns undefined if there is none. Such a secret is not changed, because it may be
 * right.
 */
export function findStrayCharacter(secret: string): string | undefined {
  if (/[\r\n]/.test(secret)) return 'has a line break, which counts as a part of it';
  if (/^\s|\s$/.test(secret)) return 'begins or ends with white space, which counts as a part of it';
  return INVISIBLE.test(secret) ? 'has an invisible character, which counts as a part of it' : undefined;
}
