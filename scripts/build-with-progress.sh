#!/usr/bin/env bash
# Usage: build-with-progress.sh OUTPUT [FLAG OF GO BUILD]...
# Builds the switchyard program, and says how far it has come, since the first build takes minutes.
set -euo pipefail
case $1 in
/*) output=$1 ;;
*) output=$PWD/$1 ;;
esac
cd "$(dirname "$0")/.."
go=${GO:-go}
export CGO_ENABLED=${CGO_ENABLED:-0} GOGC=${GOGC:-400}

echo 'Building switchyard. The first time takes a few minutes.'
# This also downloads the modules, which Go reports by itself.
stale=$("$go" list -deps -f '{{if .Stale}}{{.ImportPath}}{{end}}' ./cmd/switchyard)
total=$(($(wc -w <<<"$stale")))

# With -v, Go names each package as it starts to compile it. Any other line is an error.
"$go" build -v "${@:2}" -o "$output" ./cmd/switchyard 2>&1 | {
	started=0
	shown=$SECONDS
	while IFS= read -r line; do
		if ! [[ $line =~ ^[[:alnum:]./_~-]+$ ]]; then
			echo "$line" >&2
			continue
		fi
		started=$((started + 1))
		if ((SECONDS - shown >= 5 && started <= total)); then
			shown=$SECONDS
			echo "  compiling package $started of $total ($SECONDS s)"
		fi
	done
}
printf 'Built in %d s.\n\n' "$SECONDS"
