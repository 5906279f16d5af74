#!/bin/sh
# A first look at Switchyard: adds tasks, kills the server, starts it again, and
# gets every result, one of them after a retry. It runs each command exactly as
# it shows it, checks the outcome, and leaves nothing behind.
#
# Usage: demo.sh [PROGRAM]    without PROGRAM, it builds one first
set -eu

program=${1:-}
if [ -z "$program" ]; then
	exec make -s --no-print-directory -C "$(dirname "$0")/.." demo
fi
case $program in /*) ;; *) program=$PWD/$program ;; esac

tmp=$(mktemp -d)
case $tmp in /*) ;; *) tmp=$PWD/$tmp ;; esac
server=
cleanup() {
	trap '' HUP INT PIPE TERM
	if [ -n "$server" ]; then
		kill -9 "$server" 2>/dev/null || true
		wait "$server" 2>/dev/null || true
	fi
	cd /
	rm -rf "$tmp"
}
trap cleanup EXIT
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 141' PIPE
trap 'exit 143' TERM
cd "$tmp"
ln -s "$program" switchyard
PATH=$tmp:$PATH

# The user's settings could send the commands to a real server.
while IFS='=' read -r name _; do
	case $name in
	*[!A-Za-z0-9_]*) ;;
	SWITCHYARD_*) unset "$name" ;;
	esac
done <<EOF
$(env)
EOF
export SWITCHYARD_PROFILES_FILE="$tmp/no-profiles"
export SWITCHYARD_LISTEN=127.0.0.1:0

fail() {
	printf 'The demo failed: %s\n' "$1" >&2
	cat log >&2
	exit 1
}

# run COMMAND shows a command, runs it, and shows its output, which stays in $output.
run() {
	printf '$ %s\n' "$1"
	status=0
	eval "$1" >output 2>&1 || status=$?
	fold -s -w 80 output
	output=$(cat output)
	[ "$status" -eq 0 ] || fail "the command exited with $status"
}

start_server() {
	rm -f address
	run 'switchyard dev --address-file address >log 2>&1 & server=$!'
	tries=0
	until [ -s address ]; do
		tries=$((tries + 1))
		if [ "$tries" -gt 1200 ] || ! kill -0 "$server" 2>/dev/null; then
			fail 'the server did not start'
		fi
		sleep 0.1
	done
	SWITCHYARD_ADDRESS=$(cat address)
	export SWITCHYARD_ADDRESS
}

cat >square <<'EOF'
n=$(cat)
if [ "$n" = 12 ] && [ "$SWITCHYARD_TASK_ATTEMPT" = 1 ]; then
	exit 1
fi
echo "$n squared is $((n * n)) (attempt $SWITCHYARD_TASK_ATTEMPT)"
EOF

echo '# Start a server and add three tasks.'
start_server
run 'for n in 11 12 13; do switchyard add squares $n; done >ids'

printf '\n# Kill the server and start it again.\n'
echo '$ kill -9 $server'
status=0
# Some shells would announce the death of their child.
{ kill -9 "$server" && wait "$server"; } 2>/dev/null || status=$?
server=
[ "$(kill -l "$status")" = KILL ] || fail 'the server had already ended'
start_server
run 'switchyard queue list'

printf '\n# Run a script for each task. This one fails the first time it gets 12.\n'
run 'switchyard work squares --result text --exit-when-empty --wait-for-retries \
    -- sh square >/dev/null'
run 'switchyard task wait squares $(cat ids) --wait-timeout 1m'
[ "$output" = '11 squared is 121 (attempt 1)
12 squared is 144 (attempt 2)
13 squared is 169 (attempt 1)' ] || fail 'these are not the expected results'
echo '# All three tasks survived the crash, and the one that failed was retried.'
