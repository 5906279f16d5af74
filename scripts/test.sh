#!/usr/bin/env bash
# Runs `go test` with its arguments. Failures are printed whole; packages that pass are only counted.
set -euo pipefail

# The programs that tests build link much faster without tables for a debugger.
GOFLAGS="-ldflags=-w $("${GO:-go}" env GOFLAGS)"
export GOFLAGS

# By default the race detector waits a second before a program exits, and maps new pages for every allocation above 64 KiB.
export GORACE="atexit_sleep_ms=0 clear_shadow_mmap_threshold=4194304 ${GORACE:-}"

# The Makefile runs vet separately. The timeout is for tests that hang, not for a busy machine.
"${GO:-go}" test -vet=off -timeout 30m "$@" | {
	passed=0
	while IFS= read -r line; do
		case $line in
		$'ok  \t'*) passed=$((passed + 1)) ;;
		'?'*'[no test files]') ;;
		*) printf '%s\n' "$line" ;;
		esac
	done
	echo "packages passed: $passed"
}
