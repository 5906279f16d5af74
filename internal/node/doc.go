// Package node builds what runs behind the frontend: the store, the router, the queues, the API
// keys and the quotas. [Prepare] checks the data directory, and [Prepared.Open] returns a [Single]
// or a [Member] of a cluster.
//
// A member also follows the cluster's life cycle:
//
//   - joining, and finding the replica sets: member_port.go, known_nodes.go, topology.go;
//   - reporting why it is not ready: member_status.go, waiting.go;
//   - staying out of service when its data must not be used: duplicate_name.go, removed_set.go,
//     rival_groups.go, stale_buckets.go.
package node
