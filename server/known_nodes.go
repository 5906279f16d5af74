package server

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// KnownNodesFile is the file in the data directory that has the gossip addresses of the other nodes, as
// they were when this one last ran. With it a cluster starts again although all of cluster.seeds have been
// replaced since. It may be lost: the seeds are asked as well.
const KnownNodesFile = "nodes.json"

type knownNodes struct {
	Gossip []string `json:"gossip"`
}

// loadKnownNodes returns nil for a file that is missing or damaged.
func loadKnownNodes(dir string) []string {
	text, err := os.ReadFile(filepath.Join(dir, KnownNodesFile))
	var known knownNodes
	if err != nil || json.Unmarshal(text, &known) != nil {
		return nil
	}
	return known.Gossip
}

// saveKnownNodes replaces the file. It is synced, since a power cut that hits all nodes at once is when
// it is needed.
func saveKnownNodes(dir string, addresses []string) error {
	text, err := json.Marshal(knownNodes{addresses})
	if err != nil {
		return err
	}
	tmp := filepath.Join(dir, KnownNodesFile+".tmp")
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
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
	return os.Rename(tmp, filepath.Join(dir, KnownNodesFile))
}
