import { spawnSync } from 'node:child_process';
import { accessSync, constants } from 'node:fs';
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

/** Returns the `java` of JAVA_HOME or the PATH, if Cassandra supports its release. */
export function requireJava(): string {
  const home = process.env.JAVA_HOME;
  const java = home ? path.join(home, 'bin/java') : 'java';
  const { stderr } = spawnSync(java, ['-version'], { encoding: 'utf8' });
  const release = Number(/ version "(\d+)/.exec(stderr ?? '')?.[1]);
  if (JAVA_RELEASES.includes(release)) return java;
  throw new MissingPrerequisite(
    'Cassandra needs Java 17 in the PATH or JAVA_HOME: apt-get install openjdk-17-jre-headless',
  );
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
