import path from 'node:path';

export function dataFile(directory: string): string {
  return path.join(directory, 'data.mdb');
}

export function lockFile(directory: string): string {
  return path.join(directory, 'lock.mdb');
}
