#!/bin/sh
# Starts nothing. A first start would create a single node's data on a machine that may be meant for a
# cluster, and the nodes of a cluster must be restarted one at a time.
set -e

# These are not in the package's list of files, so removing it never touches them.
mkdir -p /var/backups
for dir in /var/lib/switchyard /var/backups/switchyard; do
	[ -e "$dir" ] || [ -L "$dir" ] || install -d -m 0700 -o switchyard -g switchyard "$dir"
done

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
if systemctl is-active --quiet switchyard.service; then
	echo "Switchyard is still running the previous version. To switch: systemctl restart switchyard"
else
	echo "To start Switchyard: systemctl enable --now switchyard"
fi
