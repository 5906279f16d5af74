#!/usr/bin/env bash
# Runs the example with a temporary PostgreSQL until Ctrl-C: start.sh [PORT]. PROGRAM names a switchyard that is built already.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
port=${1:-8080}
fail() { echo "$1" >&2; exit 1; }
if ! [[ $port =~ ^[1-9][0-9]{0,4}$ ]] || ((port > 65535)); then fail "usage: start.sh [PORT]"; fi
PATH=$PATH$(printf ':%s' /usr/lib/postgresql/*/bin)
command -v initdb >/dev/null || fail "This needs PostgreSQL: apt install postgresql"
php --ri pdo_pgsql &>/dev/null || fail "This needs PHP with its PostgreSQL driver: apt install php-cli php-pgsql"
secret=${SWITCHYARD_PUSH_SECRET:-whsec_$(head -c 32 /dev/urandom | base64)}
unset "${!SWITCHYARD_@}" "${!PG@}" # The example has servers of its own.

temp=$(mktemp -d /tmp/switchyard-php.XXXXXX) # The path of a socket must be short.
db=$temp/db
pids=()
# PostgreSQL does not run as root.
owner() (cd / && if ((EUID == 0)); then runuser -u nobody -- "$@"; else "$@"; fi)
stop() {
  trap '' INT TERM HUP
  for pid in ${pids[@]+"${pids[@]}"}; do { kill "$pid" && wait "$pid"; } 2>/dev/null || true; done
  owner pg_ctl stop -D "$db" -m immediate &>/dev/null || true
  rm -rf "$temp"
}
trap stop EXIT
trap 'exit 0' INT TERM HUP
start() {
  set -m # Ctrl-C reaches only this script, which stops the parts in reverse order.
  "$@" </dev/null &
  pids=("$!" ${pids[@]+"${pids[@]}"})
  set +m
}
check() {
  sleep 0.2
  for pid in "${pids[@]}"; do kill -0 "$pid" 2>/dev/null || fail "A part has ended; stopping the others."; done
}

if [ -z "${PROGRAM:-}" ]; then
  echo "Building. The first time takes a few minutes."
  PROGRAM=$temp/switchyard
  go build -C "$here" -o "$PROGRAM" ../../cmd/switchyard
fi
mkdir -m 700 "$db"
if ((EUID == 0)); then chmod 711 "$temp" && chown nobody "$db"; fi
owner initdb -D "$db" -U shop -A trust -E UTF8 --no-locale --no-sync >/dev/null
owner pg_ctl start -s -D "$db" -l "$db/log" -o "-h '' -k $db"
url="postgres:///postgres?host=$db&user=shop"
psql -qX "$url" -c 'CREATE TABLE users (name text PRIMARY KEY, credit int NOT NULL DEFAULT 0)'

start "$PROGRAM" dev --memory --listen 127.0.0.1:0 --address-file "$temp/address" --exit-with-parent --outbox-url "$url"
until [ -s "$temp/address" ]; do check; done
export SWITCHYARD_PUSH_SECRET=$secret DATABASE_DSN="pgsql:host=$db;dbname=postgres;user=shop"
start php -S "127.0.0.1:$port" "$here/index.php"
start "$PROGRAM" work shop --address "$(<"$temp/address")" --url "http://127.0.0.1:$port/tasks"
check
echo "Try: curl -d name=Ann http://127.0.0.1:$port/users; sleep 1; curl http://127.0.0.1:$port/users"
while true; do check; done
