import { spawnSync } from 'node:child_process';
import { accessSync, constants, globSync } from 'node:fs';
import path from 'node:path';

/** Releases of Java that Cassandra 5.0 supports. */
const JAVA_RELEASES = [11, 17];

/** A program that the tests need is missing. The message is sufficient, so there is no stack trace. */
export class MissingPrerequisite extends Error {
  constructor(message: string) {
    super(message);
    this.stack = message;
  }
}

export function commandExists(command: string): boolean {
  const folders = (process.env.PATH ?? '').split(path.delimiter).filter(Boolean);
  return folders.some((folder) => isExecutable(path.join(folder, command)));
}

/**
 * Returns a `java` whose release Cassandra supports: that of JAVA_HOME or the PATH, or else of a package.
 * The default of a current system is too new for Cassandra.
 */
export function requireJava(): string {
  const home = process.env.JAVA_HOME;
  const candidates = [home ? path.join(home, 'bin/java') : 'java', ...globSync('/usr/lib/jvm/*/bin/java')];
  const java = candidates.find((candidate) => JAVA_RELEASES.includes(javaRelease(candidate)));
  if (java) return java;
  throw new MissingPrerequisite(
    'Cassandra needs Java 17: set JAVA_HOME, or run apt-get install openjdk-17-jre-headless',
  );
}

function javaRelease(java: string): number {
  const { stderr } = spawnSync(java, ['-version'], { encoding: 'utf8' });
  return Number(/ version "(\d+)/.exec(stderr ?? '')?.[1]);
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
