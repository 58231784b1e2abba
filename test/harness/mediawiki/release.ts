import { execFile } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { REPOSITORY } from '../repository.js';

/** A release of MediaWiki, and the PHP that runs it. */
export interface MediaWikiRelease {
  php: string;
  directory: string;
}

const CACHE = path.join(REPOSITORY, '.cache/mediawiki-1.43');

/**
 * Unpacks MediaWiki 1.43 and PHP 8.4 of Debian 13 into the directory $1. The program `php` in it runs on this
 * machine with the libraries of Debian 13, so the wiki sees the same files as the tests.
 */
const UNPACK = `
set -eu
[ ! -e "$1" ] || exit 0
new=$(mktemp -d "$1.XXXXXX")
trap 'rm -rf "$new"' EXIT
packages=mediawiki,php-cli,php-curl,php-intl,php-mbstring,php-redis,php-sqlite3,php-xml
mmdebstrap --quiet --variant=extract --components=main --include="base-files,$packages" trixie "$new"
# Links of the packages are absolute and would lead to files of this machine.
find "$new/usr/share/mediawiki" "$new/var/lib/mediawiki" -type l -lname '/*' | while read -r link; do
  ln -sfnr "$new$(readlink "$link")" "$link"
done
{
  printf 'extension=%s\\n' ctype curl dom fileinfo iconv igbinary intl mbstring pdo pdo_sqlite redis simplexml sqlite3 xml xmlreader
  printf 'zend_extension=opcache\\n'
} > "$new/php.ini"
cat > "$new/php" <<'END'
#!/bin/sh
export PHP_INI_SCAN_DIR=
root=$(dirname "$0")
libraries=$(echo "$root"/usr/lib/*-linux-gnu)
exec "$libraries"/ld-linux-*.so.* --library-path "$libraries" "$root/usr/bin/php8.4" \\
  -c "$root/php.ini" -d extension_dir="$(echo "$root"/usr/lib/php/2*)" "$@"
END
chmod 755 "$new" "$new/php"
"$new/php" --version > "$new/version"
mv "$new" "$1"
`;

/** Returns MediaWiki 1.43. The first call unpacks it, which takes about a minute. */
export async function mediaWikiRelease(): Promise<MediaWikiRelease> {
  if (!existsSync(CACHE)) await unpack();
  return { php: path.join(CACHE, 'php'), directory: path.join(CACHE, 'usr/share/mediawiki') };
}

async function unpack(): Promise<void> {
  mkdirSync(path.dirname(CACHE), { recursive: true });
  // Suites that start at the same time wait for the first one.
  const command = ['sh', '-c', UNPACK, 'unpack', CACHE];
  await promisify(execFile)('flock', [path.dirname(CACHE), ...command]).catch((error: unknown) => {
    throw new Error('mmdebstrap could not unpack MediaWiki 1.43 from Debian 13 (trixie)', { cause: error });
  });
}
