/**
 * Returns the name, code and stack frames of an error, but not its message, which may contain a session key.
 */
export function stackWithoutMessage(error: unknown): string {
  if (!(error instanceof Error)) return typeof error;
  const frames = (error.stack ?? '').split('\n').filter((line) => line.startsWith('    at '));
  const code = 'code' in error ? ` ${String(error.code)}` : '';
  return [error.name + code, ...frames].join('\n');
}
