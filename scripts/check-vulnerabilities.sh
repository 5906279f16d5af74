#!/usr/bin/env bash
# Looks for known vulnerabilities in the code that Switchyard calls. It needs Go's vulnerability database.
set -euo pipefail
cd "$(dirname "$0")/.."

database=${GOVULNDB:-https://vuln.go.dev}
if ! curl -fs --max-time 10 -o /dev/null "$database/index/db.json"; then
	echo "skipped: govulncheck cannot reach $database"
	exit 0
fi
exec go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -db "$database" ./...
