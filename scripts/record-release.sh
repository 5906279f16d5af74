#!/usr/bin/env bash
# Records a commit as a release: lists it, adds what it offers to the baselines, and lets its program write a data
# directory, a backup, a PostgreSQL dump and an outbox. It can be run again after a failure.
# Usage: record-release.sh COMMIT [NUMBER]. The number is by default the next minor one, such as 0.6 after 0.5.
set -euo pipefail
cd "$(dirname "$0")/.."

commit=$(git rev-parse --quiet --verify --short=8 "$1^{commit}") || {
	echo "$1 is not a commit of this clone" >&2
	exit 2
}

# The baselines are taken from the working tree, so only its tests may differ from the release.
product=('*.go' '*.proto' 'sdk/*/src/*' ':!*_test.go' ':!internal/test')
changed=$(git diff --name-only "$commit" -- "${product[@]}" && git ls-files -o --exclude-standard -- "${product[@]}")
if [ -n "$changed" ]; then
	echo "Record a release before anything else changes. Among the files that differ from $commit:" >&2
	head -n 5 <<<"$changed" >&2
	exit 1
fi

list=internal/test/releases/releases.txt
listed=$(awk -v commit="$commit" '!/^#/ && $2 "" == commit "" { print $1 }' "$list")
next=$(awk -F '[. ]' '/^[0-9]/ { number = $1 "." ($2 + 1) } END { print number }' "$list")
number=${2:-${listed:-$next}}
if [ -z "$listed" ]; then
	if ! [[ $number =~ ^[0-9]+\.[0-9]+(\.[0-9]+)?$ ]] || grep -q "^${number//./\\.} " "$list"; then
		echo "$number is not a new number of a release, such as $next" >&2
		exit 2
	fi
	echo "$number $commit" >>"$list"
elif [ "$number" != "$listed" ]; then
	echo "$commit is already release $listed" >&2
	exit 2
fi
make --no-print-directory baselines

export TEST_TIER=ci
"${GO:-go}" test -vet=off -count=1 -timeout 30m ./internal/test/upgrade -run '^TestStore' -store "$commit"
"${GO:-go}" test -vet=off -count=1 -timeout 30m ./internal/test/upgrade -run "ofEveryRelease/$commit"

echo "Recorded $commit as $number. Its feature level is now closed. Name it in CHANGELOG.md and docs/upgrading.md, and commit these files:"
git status --short
