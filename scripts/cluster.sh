#!/bin/sh
# A cluster on this machine: SETS replica sets of MEMBERS nodes each (1 of 3 when not
# said), every node with all roles, in the directory CLUSTER (./switchyard-cluster). The first
# start makes the store, a later one finds it. Ctrl-C stops the nodes one after the other.
# Node i listens for clients on PORT+10(i-1) (7480), and on the two ports after it for other
# nodes. Its admin port is 5 above the first, and its console 6. Needs Go and a shell.
set -eu
cd "$(dirname "$0")/.."

sets=${SETS:-1}
members=${MEMBERS:-3}
port=${PORT:-7480}
dir=${CLUSTER:-./switchyard-cluster}
nodes=$((sets * members))

mkdir -p "$dir"
go build -o "$dir/switchyard" ./cmd/switchyard

pids=
cleanup() {
	trap '' INT TERM
	for pid in $pids; do
		kill "$pid" 2>/dev/null || true
		wait "$pid" 2>/dev/null || true
	done
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

i=0
while [ "$i" -lt "$nodes" ]; do
	i=$((i + 1))
	at=$((port + 10 * (i - 1)))
	cat >"$dir/n$i.yaml" <<EOF
listen: 127.0.0.1:$at
data_dir: $dir/n$i
console:
  listen: 127.0.0.1:$((at + 6))
node:
  name: n$i
cluster:
  id: local
  listen: 127.0.0.1:$((at + 1))
  gossip: 127.0.0.1:$((at + 2))
  seeds: [127.0.0.1:$((port + 2)), 127.0.0.1:$((port + 10 * (nodes - 1) + 2))]
  replica_set: s$(((i - 1) / members + 1))
EOF
	# In a group of its own, so that Ctrl-C reaches this script alone, which stops one
	# node after the other.
	rm -f "$dir/n$i.address"
	setsid "$dir/switchyard" server --config "$dir/n$i.yaml" --address-file "$dir/n$i.address" >>"$dir/n$i.log" 2>&1 &
	pids="$pids $!"
done

# all_run ends this script when a node has ended.
all_run() {
	for pid in $pids; do
		if ! kill -0 "$pid" 2>/dev/null; then
			echo "A node has stopped; see the end of $dir/n*.log" >&2
			exit 1
		fi
	done
}

SWITCHYARD_ADDRESS=127.0.0.1:$port
export SWITCHYARD_ADDRESS
tries=0
until "$dir/switchyard" cluster bootstrap --replica-sets "$sets" --members "$members" >"$dir/bootstrap.log" 2>&1 ||
	grep -q NON_EMPTY "$dir/bootstrap.log"; do
	tries=$((tries + 1))
	if [ "$tries" -gt 100 ]; then
		echo 'The store could not be made:' >&2
		cat "$dir/bootstrap.log" >&2
		exit 1
	fi
	all_run
	sleep 0.2
done

# A node writes its address once it accepts calls.
tries=0
i=1
while [ "$i" -le "$nodes" ]; do
	if [ -s "$dir/n$i.address" ]; then
		i=$((i + 1))
		continue
	fi
	tries=$((tries + 1))
	if [ "$tries" -gt 300 ]; then
		echo "Node n$i does not get ready; see the end of $dir/n$i.log" >&2
		exit 1
	fi
	all_run
	sleep 0.2
done

tries=0
until "$dir/switchyard" shard info >"$dir/info.log" 2>&1 && ! grep -q red "$dir/info.log"; do
	tries=$((tries + 1))
	if [ "$tries" -gt 150 ]; then
		echo 'The store does not get ready:' >&2
		cat "$dir/info.log" >&2
		exit 1
	fi
	sleep 0.2
done
tries=0
while ! "$dir/switchyard" cluster members >"$dir/members.log" 2>&1 || grep -q ' starting ' "$dir/members.log"; do
	tries=$((tries + 1))
	if [ "$tries" -gt 150 ]; then
		echo 'Some nodes do not get ready:' >&2
		cat "$dir/members.log" >&2
		exit 1
	fi
	all_run
	sleep 0.2
done
cat "$dir/members.log"
echo
i=0
for pid in $pids; do
	i=$((i + 1))
	echo "n$i: process $pid, for clients at $(cat "$dir/n$i.address")"
done
cat <<EOF

The cluster runs. Logs and data are in $dir. In another terminal:

  export SWITCHYARD_ADDRESS=127.0.0.1:$port
  $dir/switchyard shard info
  $dir/switchyard add hello world
  $dir/switchyard work hello -- cat

The console is at http://127.0.0.1:$((port + 6))/console/
Ctrl-C stops it.
EOF
for pid in $pids; do
	wait "$pid" || true
done
