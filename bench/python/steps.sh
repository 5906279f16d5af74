#!/usr/bin/env bash
# Builds the server, installs DBOS and Temporal into environments of their own, and calls steps.py.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || { echo "install Debian's postgresql first" >&2; exit 1; }
if [[ ! -x $here/.venv-temporal/bin/temporal ]]; then
	command -v micromamba >/dev/null || { echo "install micromamba first" >&2; exit 1; }
	micromamba create -q -y -p "$here/.venv-temporal" -c conda-forge temporalio-cli=1.7.0
fi
make -s -C "$here/../.." build
python3 -m venv "$here/.venv-steps"
"$here/.venv-steps/bin/pip" install -q --disable-pip-version-check -r "$here/requirements-steps.txt" -e "$here/../../sdk/python"
exec "$here/.venv-steps/bin/python" -u "$here/steps.py" "$@"
