#!/usr/bin/env bash
# Installs the servers that Switchyard is compared with: Debian packages, and into
# bin/ Valkey and RabbitMQ from conda-forge and the NATS server that go.mod names.
set -euo pipefail
cd "$(dirname "$0")"

missing=()
need() { # need PROGRAM PACKAGE
	command -v "$1" >/dev/null || missing+=("$2")
}
need redis-server redis-server
need beanstalkd beanstalkd
need ss iproute2
compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || command -v postgres >/dev/null || missing+=(postgresql)

if ((${#missing[@]})); then
	command -v apt-get >/dev/null || { echo "install these by hand: ${missing[*]}" >&2; exit 1; }
	((EUID == 0)) || { echo "run as root, or install these by hand: ${missing[*]}" >&2; exit 1; }
	apt-get update -q
	DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "${missing[@]}"
fi
mkdir -p bin
go build -o bin/ github.com/nats-io/nats-server/v2
if [[ ! -x bin/conda/bin/valkey-server || ! -x bin/conda/bin/rabbitmq-server ]]; then
	command -v micromamba >/dev/null || { echo "Valkey and RabbitMQ need micromamba: install it, and run this again" >&2; exit 1; }
	micromamba create -y -q -p "$PWD/bin/conda" -c conda-forge valkey-server 'rabbitmq-server>=4,<5'
fi
echo "installed: Redis, Valkey, beanstalkd, NATS, RabbitMQ, PostgreSQL"
