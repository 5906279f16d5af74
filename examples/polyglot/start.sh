#!/usr/bin/env bash
# Builds, installs and runs all parts until Ctrl-C: start.sh [PORT]. Port 0 picks a free one.
set -euo pipefail
cd "$(dirname "$0")"
export PORT=${1:-8080}
[[ $PORT =~ ^[0-9]{1,5}$ ]] && ((10#$PORT < 65536)) || { echo "usage: start.sh [PORT]" >&2; exit 2; }
unset "${!SWITCHYARD_@}" # The example has a server of its own.

temp=$(mktemp -d)
pids=() # The last to start comes first, so that the workers stop before their server.
stop() {
  trap '' INT TERM HUP
  for pid in ${pids[@]+"${pids[@]}"}; do kill "$pid" 2>/dev/null && wait "$pid" 2>/dev/null || true; done
  rm -rf "$temp"
}
trap stop EXIT
trap 'exit 0' INT TERM HUP

start() {
  set -m # Ctrl-C reaches only this script, which keeps the order.
  "$@" </dev/null &
  pids=("$!" ${pids[@]+"${pids[@]}"})
  set +m
}
check() {
  for pid in "${pids[@]}"; do kill -0 "$pid" 2>/dev/null || { echo "A part has ended; stopping the others." >&2; exit 1; }; done
  sleep 0.2
}

echo "Building and installing. The first time takes a few minutes."
go build -o .bin/ ../../cmd/switchyard .
install() { npm ci --loglevel error --no-audit --no-fund; }
(
  cd ../../sdk/typescript
  [ -d node_modules ] || install
  [ -f dist/cjs/index.js ] && [ -z "$(find src -newer dist/cjs/index.js)" ] || node build.js
)
[ node_modules/.package-lock.json -nt package-lock.json ] || install
[ .venv/bin/switchyard-py -nt ../../sdk/python/pyproject.toml ] || { python3 -m venv --clear .venv && .venv/bin/pip install -q --disable-pip-version-check -e ../../sdk/python; }

start .bin/switchyard dev --data "$temp/data" --listen 127.0.0.1:0 --address-file "$temp/address" --exit-with-parent
until [ -s "$temp/address" ]; do check; done
SWITCHYARD_ADDRESS=$(<"$temp/address")
export SWITCHYARD_ADDRESS PUBLISHED=$temp/published
mkdir "$PUBLISHED"
start .venv/bin/switchyard-py work layout:app
start .bin/polyglot
start node pipeline.js
start node web.js
while true; do check; done
