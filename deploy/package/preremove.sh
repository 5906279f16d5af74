#!/bin/sh
set -e
# This also runs during an upgrade. For a removal, dpkg passes "remove" and rpm passes 0.
case "$1" in remove | 0) ;; *) exit 0 ;; esac
if [ -d /run/systemd/system ]; then
	systemctl stop 'switchyard-push@*.service' 'switchyard-relay@*.service' switchyard-backup.timer switchyard-backup.service switchyard.service
fi
if command -v systemctl >/dev/null; then
	systemctl --no-reload disable switchyard-push@.service switchyard-relay@.service switchyard-backup.timer switchyard.service || true
fi
