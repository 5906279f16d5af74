package reach

import (
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard/membership/ring"
)

const (
	// NameBytes is the size of a name in a Set. Gossip has no room for whole names.
	NameBytes = 4
	// MaxNames is the size of the largest Set.
	MaxNames = 16
)

// Set has the fingerprints of some names of nodes, one after the other.
type Set string

// SetOf returns the set of the first MaxNames names.
func SetOf(names ...string) Set {
	var b []byte
	for _, name := range names[:min(len(names), MaxNames)] {
		b = binary.BigEndian.AppendUint32(b, ring.Fingerprint32([]byte(name)))
	}
	return Set(b)
}

// Has reports whether a name is in the set.
func (s Set) Has(name string) bool {
	for ; len(s) >= NameBytes; s = s[NameBytes:] {
		if binary.BigEndian.Uint32([]byte(s[:NameBytes])) == ring.Fingerprint32([]byte(name)) {
			return true
		}
	}
	return false
}

// Report is what a node tells of its links. It is zero while all is well.
type Report struct {
	// Missed are the nodes that it cannot call.
	Missed Set
	// MissedBy are the nodes whose claim that they cannot call it has been confirmed.
	MissedBy Set
	// Resting says that it has had broken links lately, and should stay off the ring if others can take its place.
	Resting bool
}

// Node is an active node.
type Node struct {
	Name              string
	Matching, Storage bool
	Report
}

// Serves reports whether other nodes have to call it.
func (n Node) Serves() bool { return n.Matching || n.Storage }

// BrokenLinks returns the nodes that cannot call a node, and those that it cannot call.
func BrokenLinks(nodes []Node, name string) (from, to []string) {
	self := find(nodes, name)
	for _, n := range nodes {
		if self.MissedBy.Has(n.Name) {
			from = append(from, n.Name)
		}
		if n.MissedBy.Has(name) {
			to = append(to, n.Name)
		}
	}
	return from, to
}

// find returns the zero value for a node that is not there.
func find(nodes []Node, name string) Node {
	i := slices.IndexFunc(nodes, func(n Node) bool { return n.Name == name })
	if i < 0 {
		return Node{}
	}
	return nodes[i]
}
