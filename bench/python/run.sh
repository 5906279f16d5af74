#!/usr/bin/env bash
# Builds the server, installs the peers into an environment of their own, and calls run.py.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
command -v redis-server >/dev/null || { echo "install redis-server first" >&2; exit 1; }
make -s -C "$here/../.." build
python3 -m venv "$here/.venv"
"$here/.venv/bin/pip" install -q --disable-pip-version-check -r "$here/requirements.txt" -e "$here/../../sdk/python"
unset PYTHONDONTWRITEBYTECODE # Imports would include compiling.
exec "$here/.venv/bin/python" -u "$here/run.py" "$@"
