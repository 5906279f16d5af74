#!/usr/bin/env bash
# Usage: prerequisites.sh test|ci|recipes
# Says in one message what a tier or stage of tests needs and this machine lacks.
set -uo pipefail
cd "$(dirname "$0")/.." || exit

missing=''
need() { # need WHAT COMMAND...
	"${@:2}" >/dev/null 2>&1 || missing+=$'\n'"  - $1"
}

# An older Go fetches the version of go.mod, or fails.
need "Go $(sed -n 's/^go //p' go.mod) or newer" "${GO:-go}" list -m
need 'Python 3.15 or newer, with venv; PYTHON=... chooses one' \
	"${PYTHON:-python3}" -c 'import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 15))'
need 'Node.js 26 or newer' node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'
need 'npm, which comes with Node.js' command -v npm

# Debian keeps PostgreSQL, PgBouncer and nginx off the path.
PATH="$PATH:/usr/sbin$(printf ':%s' /usr/lib/postgresql/*/bin)"

if [ "$1" = ci ]; then
	need 'a C compiler, for the race detector' command -v "${CC:-cc}"
	need git command -v git
	need ShellCheck command -v shellcheck
	need curl command -v curl
	need 'promtool, which comes with Prometheus' command -v promtool
	need redis-server command -v redis-server
	need 'PostgreSQL, with initdb and psql' hash initdb psql
	need PgBouncer command -v pgbouncer
	need nginx command -v nginx
fi

if [ "$1" = recipes ]; then
	need 'PostgreSQL (postgresql on Debian)' hash initdb
	need 'Rails (ruby-railties on Debian)' command -v rails
	need 'Active Record (ruby-activerecord on Debian)' ruby -e 'gem "activerecord"'
	need "Ruby's PostgreSQL driver (ruby-pg on Debian)" ruby -e 'gem "pg"'
	need 'Puma (puma on Debian)' command -v puma
	need 'PHP with pdo_pgsql (php-cli and php-pgsql on Debian)' php --ri pdo_pgsql
	need "Laravel on PHP's include path (php-laravel-framework on Debian)" php -r 'require "Illuminate/autoload.php";'
fi

[ -z "$missing" ] && exit
echo "make $1 needs what this machine lacks:$missing" >&2
[ "$1" != ci ] || echo 'On Debian and Ubuntu, .ci/install installs all but Go, Python and Node.js.' >&2
exit 1
