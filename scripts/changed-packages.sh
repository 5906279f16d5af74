#!/usr/bin/env bash
# Usage: changed-packages.sh COMMIT
# Prints the packages of the main Go module whose files differ from a commit. A change in a feature's folder stands for all of it.
# The rules of features and the parts of the state machine are also tested through package partition, and the SDK's machinery through the
# root. A package without tests stands for those that import it too.
set -euo pipefail
cd "$(dirname "$0")/.."

files=$(git diff --name-only "$1" -- && git ls-files --others --exclude-standard)
patterns=()
while read -r dir; do
	[ ! -d "${dir%/...}" ] || patterns+=("$dir")
done < <(grep -E '\.go$|/testdata/' <<<"$files" |
	sed -E 's|^|./|; s|/testdata/.*|/|; s|/[^/]*$||; s|(/matching/feature/[^/]+).*|\1/...|' | sort -u)
[[ ! "${patterns[*]-}" =~ /matching/(feature|partition)/ ]] || patterns+=(./internal/matching/partition)
[[ ! "${patterns[*]-}" =~ /internal/client/ ]] || patterns+=(.)

packages=''
if [ ${#patterns[@]} -gt 0 ]; then
	packages=$("${GO:-go}" list -e -f '{{if or .GoFiles .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "${patterns[@]}")
fi
if [ -z "$packages" ]; then
	echo "No Go package differs from $1. BASE=origin/main compares with another commit, and make test runs everything." >&2
	exit 1
fi

# Each line of the list has a package, whether it has tests, and its imports.
"${GO:-go}" list -e -f '{{.ImportPath}} {{if or .TestGoFiles .XTestGoFiles}}1{{else}}0{{end}} {{join .Imports " "}} {{join .TestImports " "}} {{join .XTestImports " "}}' ./... |
	CHANGED=$packages awk '
		function select(name, count, i, others) {
			if (name in selected) return
			selected[name]
			print name
			if (tested[name] || name ~ /\/matching\/feature\//) return
			count = split(importers[name], others, " ")
			for (i = 1; i <= count; i++) select(others[i])
		}
		{
			tested[$1] = $2 == 1
			for (i = 3; i <= NF; i++) importers[$i] = importers[$i] " " $1
		}
		END {
			count = split(ENVIRON["CHANGED"], changed, "\n")
			for (i = 1; i <= count; i++) select(changed[i])
		}'
