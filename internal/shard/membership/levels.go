package membership

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// Levels is what a node tells of its program and its feature levels. It is zero for the releases before
// feature.ExtensibleRows.
type Levels struct {
	// Version is that of the program. Gossip may cut it short.
	Version string
	// Max is the highest level that the node supports, and Current the one at which it runs.
	Max, Current feature.Level
	// Stored is the level of its member's data: feature.First until that is migrated, 0 if it has none.
	Stored feature.Level
}

// Supports returns the highest level that a node supports.
func (n Node) Supports() feature.Level {
	switch {
	case n.Levels.Max != 0:
		return n.Levels.Max
	case n.Spread.Known:
		return feature.Base
	}
	return feature.First
}

// Version returns the version of a node's program.
func (n Node) Version() string { return cmp.Or(n.Levels.Version, n.Supports().Release()) }

// append appends the levels to the metadata in b, of which gossip carries at most limit bytes.
func (l Levels) append(b []byte, limit int) []byte {
	for _, level := range [...]feature.Level{l.Max, l.Current, l.Stored} {
		b = binary.AppendUvarint(b, uint64(level))
	}
	return appendString(b, l.Version[:min(len(l.Version), MaxName, max(limit-len(b)-1, 0))])
}

func (l *Levels) read(r *reader) {
	l.Max, l.Current, l.Stored = feature.Level(r.uvarint()), feature.Level(r.uvarint()), feature.Level(r.uvarint())
	l.Version = string(r.bytes())
}

// refusesLevel says why a node and this one cannot work together, nil if they can.
func (m *Membership) refusesLevel(n Node) *RefusedError {
	if m.gate == nil {
		return nil
	}
	level := m.gate.Level()
	switch {
	case n.Levels.Current > m.self.Supports():
		return &RefusedError{Node: n.Name, Cause: SelfTooOld, text: fmt.Sprintf(
			"the cluster is at feature level %d, but this node's version %s supports only %d; upgrade it to the version of node %q, %s",
			n.Levels.Current, m.self.Version(), m.self.Supports(), n.Name, n.Version())}
	case n.Supports() >= level:
		return nil
	case level > feature.Base: // It is the other node that is left out, so this one may start.
		return &RefusedError{Node: n.Name, Cause: OtherTooOld, mayPass: true, text: fmt.Sprintf(
			"node %q runs version %s, but the cluster is at feature level %d; upgrade that node", n.Name, n.Version(), level)}
	}
	return &RefusedError{Node: n.Name, Cause: OtherTooOld, mayPass: true, text: fmt.Sprintf(
		"node %q runs version %s, which cannot work with later ones; stop all nodes before you upgrade from it, see docs/upgrading.md", n.Name, n.Version())}
}

// GossipAddress returns the address for gossip of a node that is alive, or "".
func (m *Membership) GossipAddress(name string) string {
	if m.gossip == nil {
		return ""
	}
	m.gossip.mu.Lock()
	defer m.gossip.mu.Unlock()
	return m.gossip.address[name]
}
