/** Reads a number, which may be the text of an environment variable. Throws a TypeError for anything else. */
export function wholeNumber(name: string, value: number | string, least: number): number {
  const number = /^\s*\d+\s*$/.test(String(value)) ? Number(value) : -1;
  if (number < least)
    throw new TypeError(`The option ${name} must be a whole number, at least ${least}, without a unit`);
  return number;
}
