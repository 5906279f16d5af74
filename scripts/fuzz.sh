#!/usr/bin/env bash
# Runs every fuzz test of the module, one after the other, for the time given.
# usage: fuzz.sh [TIME or COUNTx] [PATTERN OF NAMES]
set -euo pipefail
cd "$(dirname "$0")/.."
time=${1:-10s}
module=$(go list -m)
binary=$(mktemp)
trap 'rm -f "$binary"' EXIT

grep -rl --include='*_test.go' '^func Fuzz' . --exclude-dir=.git --exclude-dir=bench | xargs -r -n1 dirname | sort -u |
	while read -r dir; do
		names=$(grep -h -o '^func Fuzz[A-Za-z0-9_]*' "$dir"/*_test.go | awk -v only="${2:-.}" '$2 ~ only {print $2}')
		[ -n "$names" ] || continue
		# go test -fuzz measures the coverage of every dependency, and comparing all those counters takes
		# far longer than decoding an input. So only the package itself and the checks of requests guide the search.
		go test -c -o "$binary" -gcflags={"$dir","$module/internal/frontend"}=-d=libfuzzer "$dir"
		for name in $names; do
			echo "== $dir $name"
			(cd "$dir" && "$binary" -test.run '^$' -test.fuzz "^$name\$" -test.fuzztime "$time" -test.fuzzminimizetime 100x \
				-test.fuzzcachedir "$(go env GOCACHE)/fuzz/$module/$dir" </dev/null)
		done
	done
