import { manifest } from './build-info.js';

/**
 * Returns why Kask must not run on this release of Node.js, or undefined. npm only warns about `engines`, and
 * an older release would start, but let any host that can connect fill the memory
 * (docs/change/dependencies.md).
 */
export function refuseNodeRelease(release = process.versions.node): string | undefined {
  const oldest = manifest.engines.node.replace('>=', '');
  if (release.localeCompare(oldest, 'en', { numeric: true }) >= 0) return undefined;
  return `Kask needs Node.js ${oldest} or later, but ${process.execPath} is ${release}`;
}
