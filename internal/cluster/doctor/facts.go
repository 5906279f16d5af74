package doctor

import "time"

// NodePath is the page at which a node serves its Node as JSON.
const NodePath = "/debug/node"

// Node is what a node says about itself. It has no secrets. Commands of other versions read it, so fields may only be added.
type Node struct {
	Name      string `json:"name"`
	ClusterID string `json:"cluster_id"`
	// ReplicaSet is empty for a single node, and for one without storage.
	ReplicaSet string    `json:"replica_set,omitempty"`
	Host       string    `json:"host"`
	Version    string    `json:"version"`
	Platform   string    `json:"platform"`
	CPUs       int       `json:"cpus"`
	Time       time.Time `json:"time"`
	// ClockAheadSeconds compares its clock with the cluster's.
	ClockAheadSeconds float64 `json:"clock_ahead_seconds"`
	// NotReady is why the node is not ready, or empty.
	NotReady string `json:"not_ready,omitempty"`
	// LoopbackGossip is the address that it gives other nodes for gossip, if only its own machine can reach that one
	// although it has an address for other machines.
	LoopbackGossip string `json:"loopback_gossip,omitempty"`
	// Durability is "fsync", "interval", "memory" or "postgres", and empty for a node without storage.
	Durability string `json:"durability,omitempty"`
	// SyncSeconds is the recent average time of a sync of its log, or 0.
	SyncSeconds float64 `json:"sync_seconds,omitempty"`
	// Disk is nil for a node that stores nothing on one.
	Disk *Disk `json:"disk,omitempty"`
	// Elected has the last few times at which it became the master of a replica set in a cluster.
	Elected []time.Time `json:"elected,omitempty"`
	// Failovers has those that no hand-over has caused. It is nil for a release that cannot tell them apart.
	Failovers []time.Time `json:"failovers,omitzero"`
	// Files counts file descriptors, and Memory resident bytes.
	Files  Usage `json:"files"`
	Memory Usage `json:"memory"`
	// MemoryBudget is the sum of the settings that let the node use memory.
	MemoryBudget uint64        `json:"memory_budget_bytes"`
	Certificates []Certificate `json:"certificates,omitempty"`
	// Credentials are those of clients that expire first. KeysUnknown says that API keys are missing from them.
	Credentials []Credential `json:"credentials,omitempty"`
	KeysUnknown bool         `json:"keys_unknown,omitempty"`
	// LastBackup is in seconds since 1970. It is 0 if there has never been one, and nil if the node cannot know.
	LastBackup *int64 `json:"last_backup_timestamp_seconds,omitempty"`
	// Unrestored is the ID of the last backup of a store that this one has replaced without being restored from it.
	Unrestored string `json:"unrestored_backup,omitempty"`
	// HistoryEvicted is when it last removed history because disks were low on space, or zero.
	HistoryEvicted time.Time `json:"history_evicted,omitzero"`
	// HistoryMissing says that a restore has yet to bring back the payloads of kept tasks.
	HistoryMissing bool `json:"history_missing,omitempty"`
	// AwaitsRestore says that restore.wait keeps it closed.
	AwaitsRestore bool `json:"awaits_restore,omitempty"`
	// Exposed says that other machines can reach it. Anonymous says that it asks for no credentials, and Plaintext that
	// clients have no TLS. InsecurePeers says that other machines can join its cluster.
	Exposed       bool `json:"exposed"`
	Anonymous     bool `json:"anonymous"`
	Plaintext     bool `json:"plaintext"`
	InsecurePeers bool `json:"insecure_peers"`
	// Settings has the values in effect, by name.
	Settings map[string]string `json:"settings"`
}

// Usage is how much of something a node uses. Zeros are unknown.
type Usage struct {
	Used  uint64 `json:"used"`
	Limit uint64 `json:"limit"`
}

// Disk describes the file system of a data directory. Bytes is 0 if the sizes are unknown.
type Disk struct {
	Bytes     uint64 `json:"bytes"`
	FreeBytes uint64 `json:"free_bytes"`
	// Full says that it takes no new tasks, and Low that it is full or soon will be.
	Full bool `json:"full"`
	Low  bool `json:"low,omitempty"`
	// WaitingSeconds is the age of the write in progress, and Stalls counts those since the start that took too long.
	WaitingSeconds float64 `json:"waiting_seconds"`
	Stalls         int     `json:"stalls"`
}

// Certificate is the one that expires first among the files of a setting.
type Certificate struct {
	Setting string    `json:"setting"`
	Name    string    `json:"name"`
	RenewAt time.Time `json:"renew_at"`
	Expires time.Time `json:"expires"`
}

// Facts is all that was found out.
type Facts struct {
	Now time.Time
	// Unreachable is why no node has described the cluster. There are then no other facts.
	Unreachable string
	// Level is the feature level of the cluster.
	Level   uint32
	Members []Member
	// Alerts are those of the store, unless StoreError says why they are unknown.
	Alerts     []Alert
	StoreError string
	// NoStore says that no node with data answers, as before a bootstrap. Level then means nothing.
	NoStore bool
	// Sets is empty unless the weights of all replica sets are known.
	Sets           []Set
	RebalancingOff bool
}

// Set is a replica set.
type Set struct {
	Name   string
	Weight float64
	// Load is the adds and deliveries per second that it serves for busy queues.
	Load float64
}

// Member is a node as the cluster sees it.
type Member struct {
	Name, Version string
	ReplicaSet    string
	MaxLevel      uint32
	// Gone says that the cluster has lost it.
	Gone bool
	// Restarts says how long ago it has restarted, oldest first. Only a node that has watched it knows.
	Restarts []time.Duration
	// SyncTime is the recent average time of a sync of its log, or 0.
	SyncTime time.Duration
	// Node is nil if it did not answer, and Error says why. It was asked between Asked and Answered.
	Node            *Node
	Error           string
	Asked, Answered time.Time
}

// Alert is a problem that the store has found. Its text has the remedy if the store knows one.
type Alert struct {
	// Mild says that the store works as usual for now.
	Mild                     bool
	ReplicaSet, Member, Text string
	// Code is the name of a shard.Code, CodeBrokenLink or CodeNodeNotReady.
	Code string
}
