package node

import (
	"encoding/json"
	"log/slog"
	"path/filepath"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/cluster/upgrade"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
)

// KnownNodesFile is documented in package server.
const KnownNodesFile = "nodes.json"

// knownNodes is the content of that file.
type knownNodes struct {
	Gossip []string `json:"gossip"`
	// Nodes is missing if 1c08e9f6 has written the file.
	Nodes []upgrade.Record `json:"nodes"`

	mu     sync.Mutex
	disk   raftengine.Disk
	dir    string
	logger *slog.Logger
}

// loadKnownNodes returns an empty list if the file is missing or damaged.
func loadKnownNodes(disk raftengine.Disk, dir string, logger *slog.Logger) *knownNodes {
	k := &knownNodes{disk: disk, dir: dir, logger: logger}
	if text, err := disk.ReadFile(filepath.Join(dir, KnownNodesFile)); err != nil || json.Unmarshal(text, k) != nil {
		k.Gossip, k.Nodes = nil, nil
	}
	if k.Nodes == nil {
		// These addresses are the only trace of a node without storage that was stopped before any other was upgraded.
		k.Nodes = []upgrade.Record{}
		for _, address := range k.Gossip {
			k.Nodes = append(k.Nodes, upgrade.Unknown(address))
		}
	}
	return k
}

func (k *knownNodes) setGossip(addresses []string)    { k.update(func() { k.Gossip = addresses }) }
func (k *knownNodes) setNodes(nodes []upgrade.Record) { k.update(func() { k.Nodes = nodes }) }

func (k *knownNodes) update(change func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change()
	if err := k.save(); err != nil {
		k.logger.Warn("cannot save the list of nodes; the next start will rely on cluster.seeds", "err", err)
	}
}

// save replaces the file. It is synced, since a power cut that hits all nodes at once is when
// it is needed.
func (k *knownNodes) save() error {
	text, err := json.Marshal(k)
	if err != nil {
		return err
	}
	tmp := filepath.Join(k.dir, KnownNodesFile+".tmp")
	f, err := k.disk.FS().Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(append(text, '\n'))
	if err == nil {
		err = f.Sync()
	}
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return err
	}
	return k.disk.FS().Rename(tmp, filepath.Join(k.dir, KnownNodesFile))
}
