#!/usr/bin/env bash
# Runs the shop with its own cluster, PostgreSQL and nginx until Ctrl-C. It uses PORT and the 39 ports above it.
# PROGRAM names a switchyard that is built already.
set -euo pipefail

fail() {
  echo "$1" >&2
  exit 1
}

here=$(cd "$(dirname "$0")" && pwd)
language=${1:-}
port=${2:-8080}
if ! [[ $language =~ ^(django|typescript|go)$ && $port =~ ^[1-9][0-9]{0,4}$ ]] || ((port > 65496 || $# > 2)); then
  fail "usage: start.sh django|typescript|go [PORT]"
fi
web_port=$((port + 1))
push_port=$((port + 2))
node_ports=($((port + 10)) $((port + 20)) $((port + 30)))

PATH=$PATH:/usr/sbin$(printf ':%s' /usr/lib/postgresql/*/bin)
hash initdb nginx curl 2>/dev/null || fail "This needs PostgreSQL, nginx and curl: apt install postgresql nginx curl"
unset "${!SWITCHYARD_@}" "${!PG@}" # The shop has servers of its own.

temp=$(mktemp -d /tmp/switchyard-shop.XXXXXX) # The path of a socket must be short.
export SWITCHYARD_PROFILES_FILE=$temp/profiles
names=()
pids=()

# PostgreSQL does not run as root.
unprivileged() (
  cd /
  if ((EUID == 0)); then runuser -u nobody -- "$@"; else "$@"; fi
)

# start NAME COMMAND... runs a part in the background, with its output in NAME.log.
start() {
  set -m # Ctrl-C reaches only this script, which stops the parts in reverse order.
  "${@:2}" </dev/null &>"$temp/$1.log" &
  set +m
  names+=("$1")
  pids+=("$!")
}

# check pauses, and fails if a part has ended.
check() {
  sleep 0.2
  for i in "${!pids[@]}"; do
    kill -0 "${pids[i]}" 2>/dev/null || fail "${names[i]} has ended: $(tail -n 20 "$temp/${names[i]}.log")"
  done
}

# await COMMAND... repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 120))
  until "$@" &>"$temp/await.log"; do
    check
    ((SECONDS < deadline)) || fail "$* keeps failing: $(<"$temp/await.log")"
  done
}

stop() {
  trap '' INT TERM HUP
  for ((i = ${#pids[@]} - 1; i >= 0; i--)); do
    { kill "${pids[i]}" && wait "${pids[i]}"; } 2>/dev/null || true
  done
  unprivileged pg_ctl stop -D "$temp/db" -m immediate &>/dev/null || true
  rm -rf "$temp"
}
trap stop EXIT
trap 'exit 0' INT TERM HUP

mkdir "$temp/bin"
PATH=$temp/bin:$PATH
if [ -n "${PROGRAM:-}" ]; then
  cp "$PROGRAM" "$temp/bin/switchyard"
else
  "$here/../../scripts/build-with-progress.sh" "$temp/bin/switchyard"
fi
echo "Building the shop."
cd "$here/$language"
case $language in
django)
  if ! [ .venv/installed -nt requirements.txt ]; then
    python3 -m venv --clear .venv
    .venv/bin/pip install -q --disable-pip-version-check -r requirements.txt
    touch .venv/installed
  fi
  web=(.venv/bin/gunicorn)
  worker=(.venv/bin/python manage.py switchyard_work)
  ;;
typescript)
  make -s -C ../../.. examples/shop/typescript/dist/web.js # npm ci and tsc, for the SDK and the shop
  web=(node dist/web.js)
  worker=(node dist/worker.js)
  ;;
go)
  CGO_ENABLED=0 go build -o "$temp/bin/shop" .
  web=(shop web)
  worker=(shop worker)
  ;;
esac

echo "Starting PostgreSQL."
umask 077
mkdir "$temp/db"
if ((EUID == 0)); then
  chmod 711 "$temp"
  chown nobody "$temp/db"
fi
unprivileged initdb -D "$temp/db" -U shop -A trust -E UTF8 --no-locale --no-sync >/dev/null
unprivileged pg_ctl start -s -D "$temp/db" -l "$temp/db/log" -o "-h '' -k $temp/db"
export DATABASE_URL="postgres:///postgres?host=$temp/db&user=shop"
export SWITCHYARD_OUTBOX_URL=$DATABASE_URL
switchyard outbox sql | psql -qX -v ON_ERROR_STOP=1 -f - -f "$here/schema.sql" "$DATABASE_URL"

echo "Starting a secure cluster of three."
addresses=("${node_ports[@]/#/127.0.0.1:}")
switchyard cluster init --secure --dir "$temp/cluster" "${addresses[@]}" >/dev/null
for node in n1 n2 n3; do
  start "$node" switchyard server --config "$temp/cluster/$node/switchyard.yaml"
done
await switchyard doctor --timeout 2s
switchyard queue create accounts --ordered >/dev/null
new_key() {
  switchyard access key add "$1" --can "$2" 2>"$temp/keys.log" || fail "$(<"$temp/keys.log")"
}
web_key=$(new_key shop-web add,read,payloads)
worker_key=$(new_key shop-worker work,add,read,payloads)
relay_key=$(new_key shop-relay add)
push_key=$(new_key shop-push work)
printf 'export %q\n' "PATH=$PATH" "SWITCHYARD_PROFILES_FILE=$SWITCHYARD_PROFILES_FILE" \
  "DATABASE_URL=$DATABASE_URL" "SWITCHYARD_OUTBOX_URL=$DATABASE_URL" >"$temp/env"

echo "Starting the shop."
SWITCHYARD_PUSH_SECRET=whsec_$(head -c 32 /dev/urandom | base64)
export SWITCHYARD_PUSH_SECRET
export SWITCHYARD_PROFILES_FILE=$temp/no-profiles # The profile has the root key.
export SWITCHYARD_ADDRESS=${addresses[0]},${addresses[1]},${addresses[2]}
export SWITCHYARD_CA=$temp/cluster/ca.pem
url=http://127.0.0.1:$port
sed "s/@PORT@/$port/; s/@WEB_PORT@/$web_port/; s/@PUSH_PORT@/$push_port/" "$here/nginx.conf" >"$temp/nginx.conf"

start nginx nginx -p "$temp" -c nginx.conf -e stderr
SWITCHYARD_API_KEY=$web_key PORT=$web_port start web "${web[@]}"
SWITCHYARD_API_KEY=$web_key PORT=$push_port start endpoint "${web[@]}"
SWITCHYARD_API_KEY=$worker_key start worker "${worker[@]}"
SWITCHYARD_API_KEY=$relay_key start relay switchyard outbox relay
await test -s "$temp/nginx.pid"
await curl -sS --max-time 5 --noproxy '*' "http://127.0.0.1:$web_port"
await curl -sS --max-time 5 --noproxy '*' "http://127.0.0.1:$push_port"
SWITCHYARD_API_KEY=$push_key start push switchyard work invoices --url "$url/tasks/invoice" --concurrency 8 --task-timeout 20s
check

cat <<EOF

The shop is open at $url, and its logs are in $temp. In another terminal, try:

  curl $url/orders -d '{"id": "17", "customer": "ann", "items": ["tea", "jam"]}'
  curl $url/orders/17
  curl $url/orders/17/approval -d '{"approved": true}'
  curl $url/orders/17
  . $temp/env
  psql "\$DATABASE_URL" -c 'TABLE ledger'
  switchyard queue list
EOF
while true; do check; done
