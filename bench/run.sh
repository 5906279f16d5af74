#!/usr/bin/env bash
# Builds, and then measures everything, or some rows on some systems:
#   ./run.sh --out results/DATE.json
#   ./run.sh --rows add-64 --systems switchyard,asynq
# ./run.sh -h lists the flags.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
"$here/build.sh"
exec "$here/bin/bench" run "$@"
