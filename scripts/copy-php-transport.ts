// Copies the transport of the PHP client into the MediaWiki extension, under another namespace (ADR 0036).
// With `--check`, fails if a copy is out of date instead.
import { readFileSync, writeFileSync } from 'node:fs';

const CLASSES = ['Exchange', 'ForkDetector', 'Settings', 'Transport'];

for (const name of CLASSES) {
  const source = `clients/php/src/${name}.php`;
  const copy = `clients/mediawiki/src/Generated/${name}.php`;
  const text = readFileSync(source, 'utf8')
    .replace(
      '<?php\n',
      `<?php\n\n// Do not edit: scripts/copy-php-transport.ts generates this file from ${source}.\n`,
    )
    .replace('namespace Kask;', 'namespace MediaWiki\\Extension\\Kask\\Generated;');
  if (!process.argv.includes('--check')) writeFileSync(copy, text);
  else if (readFileSync(copy, 'utf8') !== text)
    throw new Error(`${copy} is out of date: run 'npx tsx scripts/copy-php-transport.ts'`);
}
