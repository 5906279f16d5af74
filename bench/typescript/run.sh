#!/usr/bin/env bash
# Builds the server and the SDK, installs the peers, and calls run.js.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
sdk=$here/../../sdk/typescript
make -s -C "$here/../.." build
[ -d "$sdk/node_modules" ] || (cd "$sdk" && npm ci --loglevel error --no-audit --no-fund --ignore-scripts)
(cd "$sdk" && node build.js)
(cd "$here" && npm ci --loglevel error --no-audit --no-fund --ignore-scripts)
exec node "$here/run.js" "$@"
