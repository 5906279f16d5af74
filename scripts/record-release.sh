#!/usr/bin/env bash
# Records a commit as a release: lists it, adds what it offers to the baselines, and lets its program write a data
# directory, a backup, a PostgreSQL dump and an outbox. It can be run again after a failure.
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
grep -qx "$commit" "$list" || echo "$commit" >>"$list"
make --no-print-directory baselines

export TEST_TIER=ci
"${GO:-go}" test -vet=off -count=1 -timeout 30m ./internal/test/upgrade -run '^TestStore' -store "$commit"
"${GO:-go}" test -vet=off -count=1 -timeout 30m ./internal/test/upgrade -run "ofEveryRelease/$commit"

echo "Recorded $commit. Its feature level is now closed. Commit these files:"
git status --short
