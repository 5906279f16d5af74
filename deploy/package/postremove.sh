#!/bin/sh
# The data, the backups and the user who owns them stay, even after a purge.
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true
