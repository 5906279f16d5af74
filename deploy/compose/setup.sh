#!/bin/sh
# Creates the credentials of compose.yaml and cluster.yaml in ./secrets, unless they exist. It needs switchyard on PATH.
set -eu
cd "$(dirname "$0")"

if [ ! -e secrets ]; then
	new=$(mktemp -d secrets.XXXXXX)
	trap 'rm -rf "$new"' EXIT
	umask 077
	switchyard access key new >"$new/root.key"
	echo "SWITCHYARD_CLUSTER_SECRET=$(od -An -N32 -tx1 /dev/urandom | tr -d ' \n')" >"$new/cluster.env"
	switchyard cert ca --dir "$new" >/dev/null
	for node in n1 n2 n3; do
		switchyard cert node "$node" "$node" --dir "$new" >/dev/null
	done
	# Compose mounts these files as they are, and the image's user must read them. The directory keeps other users out.
	chmod 644 "$new/root.key" "$new/ca.pem" "$new"/n?.pem "$new"/n?-key.pem
	mv "$new" secrets
fi
echo "The API key is in $PWD/secrets/root.key."
