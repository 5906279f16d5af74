#!/usr/bin/env bash
# Runs the assistant with its own server and a mock provider until Ctrl-C. It uses PORT and the two ports above it.
# PROGRAM names a switchyard that is built already.
set -euo pipefail

fail() {
  echo "$1" >&2
  exit 1
}

cd "$(dirname "$0")"
port=${1:-8080}
if ! [[ $port =~ ^[1-9][0-9]{0,4}$ ]] || ((port > 65533 || $# > 1)); then
  fail "usage: start.sh [PORT]"
fi
hash python3 curl 2>/dev/null || fail "This needs Python 3.15 and curl."
unset "${!SWITCHYARD_@}" # The assistant has a server of its own.

temp=$(mktemp -d)
names=()
pids=()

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

# await URL waits until it answers.
await() {
  local deadline=$((SECONDS + 120))
  until curl -s --max-time 5 --noproxy '*' -o /dev/null "$1"; do
    check
    ((SECONDS < deadline)) || fail "$1 does not answer."
  done
}

stop() {
  trap '' INT TERM HUP
  for ((i = ${#pids[@]} - 1; i >= 0; i--)); do
    { kill "${pids[i]}" && wait "${pids[i]}"; } 2>/dev/null || true
  done
  rm -rf "$temp"
}
trap stop EXIT
trap 'exit 0' INT TERM HUP

if [ -n "${PROGRAM:-}" ]; then
  (cd "$OLDPWD" && cp "$PROGRAM" "$temp/switchyard")
else
  ../../scripts/build-with-progress.sh "$temp/switchyard"
fi
if ! [ .venv/installed -nt requirements.txt ]; then
  echo "Installing the assistant."
  python3 -m venv --clear .venv
  .venv/bin/pip install -q --disable-pip-version-check -r requirements.txt
  touch .venv/installed
fi

export PUBLIC_URL=http://127.0.0.1:$port
export PROVIDER_URL=http://127.0.0.1:$((port + 1))
export SWITCHYARD_ADDRESS=127.0.0.1:$((port + 2))
export SWITCHYARD_PROFILES_FILE=$temp/no-profiles
echo "demo:$(head -c 32 /dev/urandom | base64)" >"$temp/keys"

start server "$temp/switchyard" dev --data "$temp/data" --listen "$SWITCHYARD_ADDRESS"
start provider .venv/bin/uvicorn mock_provider:web --port $((port + 1))
await "http://$SWITCHYARD_ADDRESS"
await "$PROVIDER_URL"
export SWITCHYARD_VALUE_KEYS_FILE=$temp/keys
.venv/bin/python -c 'import tasks; tasks.configure()'
start worker .venv/bin/switchyard-py work tasks:app --task-logs --processes 1
start web .venv/bin/uvicorn web:web --port "$port" --timeout-graceful-shutdown 2
await "$PUBLIC_URL"
check

id=00000000-0000-4000-8000-00000000000
cat <<EOF

The assistant is at $PUBLIC_URL, the console at http://$SWITCHYARD_ADDRESS/console, and the logs are in $temp.
In another terminal, try:

  post() { curl -H 'Content-Type: application/json' "\$1" -d "\$2"; }
  acme=$PUBLIC_URL/tenants/acme
  post \$acme/documents '{"id": "${id}1", "name": "q3-report.pdf", "lines": ["Sales rose.", "Costs fell."]}'
  curl \$acme/documents/${id}1
  post \$acme/chats/ann/messages '{"id": "${id}2", "text": "refund 5", "training": false}'
  curl --max-time 2 \$acme/chats/ann/events
  link=\$(curl -s $PROVIDER_URL/record | grep -o 'http[^"]*/approvals/[^"]*' | tail -n 1)
  post "\$link" '{"approved": true}'
  curl $PROVIDER_URL/record
EOF
while true; do check; done
