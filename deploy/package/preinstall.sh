#!/bin/sh
# The group must exist before the configuration file, which belongs to it, is unpacked.
set -e
getent group switchyard >/dev/null || groupadd --system switchyard
getent passwd switchyard >/dev/null ||
	useradd --system --gid switchyard --home-dir /var/lib/switchyard --no-create-home --shell /usr/sbin/nologin switchyard
