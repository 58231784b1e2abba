/** Returns a command that gives a process a file system in memory of this size. */
export function onSmallDisk(mountPoint: string, mebibytes: number): string[] {
  const mount = `mount -t tmpfs -o size=${mebibytes}m tmpfs "$0" && exec "$@"`;
  return [...privately('--mount'), 'sh', '-c', mount, mountPoint];
}

/** Returns a command that gives a process the file system of another one, which runs under `onSmallDisk`. */
export function onDiskOf(pid: number): string[] {
  const user = process.getuid?.() === 0 ? [] : ['--user', '--preserve-credentials'];
  return ['nsenter', '--target', `${pid}`, ...user, '--mount'];
}

/** Returns a command that runs a process with process id 1, as in a container. */
export function asProcessOne(): string[] {
  return [...privately('--pid'), '--fork', '--kill-child'];
}

/** Without root, `unshare` needs a user namespace. */
export function privately(namespace: '--mount' | '--pid'): string[] {
  const root = process.getuid?.() === 0;
  return ['unshare', ...(root ? [] : ['--user', '--map-root-user']), namespace];
}
