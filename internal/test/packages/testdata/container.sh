#!/bin/sh
# container.sh ROOT [SOURCE TARGET MODE]... -- COMMAND...: makes ROOT a read-only root with these mounts, and runs COMMAND.
set -eu
[ $$ = 1 ] || { echo "this must be the first process of new namespaces" >&2; exit 1; }

root=$1
shift
mount --bind "$root" "$root"
mkdir -p "$root/proc" "$root/dev"
mount -t proc proc "$root/proc"
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
cp -a /dev/null /dev/urandom "$root/dev/"
while [ "$1" != -- ]; do
	[ -e "$root$2" ] || install -D /dev/null "$root$2"
	mount --bind -o "$3" "$1" "$root$2"
	shift 3
done
shift
mount -o remount,bind,ro "$root"
exec "$@"
