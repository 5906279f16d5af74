#!/usr/bin/env bash
# Usage: changed-packages.sh COMMIT
# Prints the packages of the main Go module whose files differ from a commit. A change in a feature's folder stands for all of it.
set -euo pipefail
cd "$(dirname "$0")/.."

files=$(git diff --name-only "$1" -- && git ls-files --others --exclude-standard)
patterns=()
while read -r dir; do
	[ ! -d "${dir%/...}" ] || patterns+=("$dir")
done < <(grep -E '\.go$|/testdata/' <<<"$files" |
	sed -E 's|^|./|; s|/testdata/.*|/|; s|/[^/]*$||; s|(/matching/feature/[^/]+).*|\1/...|' | sort -u)

packages=''
if [ ${#patterns[@]} -gt 0 ]; then
	packages=$("${GO:-go}" list -e -f '{{if or .GoFiles .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "${patterns[@]}")
fi
if [ -z "$packages" ]; then
	echo "No Go package differs from $1. BASE=origin/main compares with another commit, and make test runs everything." >&2
	exit 1
fi
echo "$packages"
