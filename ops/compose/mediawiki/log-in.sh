#!/bin/bash
# Logs in to the wiki at the URL in the argument. Fails unless the next request is still logged in.
set -euo pipefail
wiki=$1
cookies=$(mktemp)
trap 'rm "$cookies"' EXIT

api() {
  curl --fail --silent --show-error --max-time 60 --cookie "$cookies" --cookie-jar "$cookies" \
    "$wiki/api.php?format=json" "$@"
}

token=$(api --data 'action=query&meta=tokens&type=login' | jq --raw-output .query.tokens.logintoken)
api --data "action=clientlogin&loginreturnurl=$wiki&username=Ada" \
  --data-urlencode 'password=correct horse battery staple' --data-urlencode "logintoken=$token" | jq .
user=$(api --data 'action=query&meta=userinfo' | jq --raw-output .query.userinfo.name)
[ "$user" = Ada ]
