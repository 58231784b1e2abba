#!/bin/bash
# Installs the wiki on SQLite the first time, then runs the command in the arguments.
set -euo pipefail
installed="$WIKI_DIRECTORY/LocalSettings.php"
if [ ! -f "$installed" ]; then
  mkdir -p "$WIKI_DIRECTORY/cache"
  # Without MW_CONFIG_FILE the installer would take the mounted settings for an existing wiki.
  # Without TMPDIR it would leave lock files of root in /tmp, which the web server needs and cannot open.
  MW_CONFIG_FILE=$installed TMPDIR=$WIKI_DIRECTORY/cache \
    php "$MW_INSTALL_PATH/maintenance/install.php" --confpath "$WIKI_DIRECTORY" \
    --dbtype sqlite --dbpath "$WIKI_DIRECTORY" --dbname wiki --server http://localhost --scriptpath '' \
    --pass 'correct horse battery staple' 'Wiki on Kask' Ada
  # The web server needs write access.
  if [ "$(id -u)" = 0 ] && id www-data > /dev/null; then chown -R www-data: "$WIKI_DIRECTORY"; fi
fi
exec "$@"
