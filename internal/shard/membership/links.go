package membership

import (
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
)

// linksHead is the size of a report without names: its flags and two lengths.
const linksHead = 3

// restingFlag is the only one of a report.
const restingFlag = 1

// appendLinks appends the report to the metadata in b, of which gossip carries at most limit bytes. Very long names and
// addresses leave room only for a part of it.
func (n Node) appendLinks(b []byte, limit int) []byte {
	room := limit - len(b) - linksHead
	if n.Levels.Current < feature.Sixth || room < 0 {
		return b
	}
	var flags byte
	if n.Links.Resting {
		flags = restingFlag
	}
	b = append(b, flags)
	for _, set := range [...]reach.Set{n.Links.MissedBy, n.Links.Missed} {
		size := min(len(set), min(room/reach.NameBytes, reach.MaxNames)*reach.NameBytes)
		b = appendString(b, string(set[:size]))
		room -= size
	}
	return b
}

func (n *Node) readLinks(r *reader) {
	if n.Levels.Current < feature.Sixth || len(r.b) == 0 {
		return
	}
	n.Links.Resting = r.uvarint()&restingFlag != 0
	n.Links.MissedBy = reach.Set(r.bytes())
	n.Links.Missed = reach.Set(r.bytes())
}

// Links returns the active nodes as package reach sees them.
func (v *View) Links() []reach.Node {
	nodes := make([]reach.Node, len(v.Active(0)))
	for i, n := range v.Active(0) {
		nodes[i] = reach.Node{Name: n.Name, Matching: n.Roles.Has(Matching), Storage: n.Roles.Has(Storage), Report: n.Links}
	}
	return nodes
}

// SubscribeLinks hears when the result of View.Links may have changed. Other subscriptions hear nothing of reports.
func (m *Membership) SubscribeLinks() *Subscription {
	return m.subscribe(&Subscription{links: true})
}

func sameButForLinks(a, b Node) bool {
	a.Links = b.Links
	return a == b
}
