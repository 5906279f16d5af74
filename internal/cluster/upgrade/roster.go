package upgrade

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

const (
	// remembered is for how long a node that is down counts, unless it is a member of a replica set.
	remembered = 7 * 24 * time.Hour
	// maxDown limits the nodes that are remembered. Those that were seen longest ago give way.
	maxDown = 1000
)

// Record is what a node ran when it was last seen. Storage nodes keep these as JSON.
type Record struct {
	Name string `json:"name"`
	// Gossip is its address for gossip.
	Gossip  string `json:"gossip,omitempty"`
	Version string `json:"version,omitempty"`
	// Max is the highest level that it supports, 0 if that is not known.
	Max  feature.Level `json:"max_level,omitempty"`
	Down bool          `json:"down,omitempty"`
	Seen time.Time     `json:"seen,omitzero"`
}

// Unknown returns the record of a node of which only its address for gossip is known.
func Unknown(gossip string) Record { return Record{Name: gossip, Gossip: gossip, Down: true} }

// Roster has the nodes of a cluster by name, including those that are down. Gossip forgets them, and the store knows
// only those with storage.
type Roster map[string]Record

// Merge adds records, except where it has a more recent one.
func (r Roster) Merge(records ...Record) {
	for _, n := range records {
		if old, ok := r[n.Name]; !ok || old.Down && (!n.Down || n.Seen.After(old.Seen)) {
			r[n.Name] = n
		}
	}
	for _, n := range r {
		if n.Name != n.Gossip {
			delete(r, n.Gossip) // an Unknown whose name has turned up
		}
	}
}

// See records that exactly these nodes are running, and reports whether that has changed more than the times.
func (r Roster) See(running []Record, now time.Time) (changed bool) {
	was := maps.Clone(r)
	for name, n := range r {
		n.Down = true
		r[name] = n
	}
	for _, n := range running {
		n.Seen = now
		r[n.Name] = n
	}
	r.Merge()
	return !maps.EqualFunc(was, r, func(a, b Record) bool { a.Seen = b.Seen; return a == b })
}

// Forget drops the nodes that are down and no longer matter: those that cannot rejoin at a level, and those that have been
// away for long. since is when the caller began to watch, because it cannot know what happened before.
func (r Roster) Forget(level feature.Level, since, now time.Time) {
	down := slices.DeleteFunc(r.List(), func(n Record) bool { return !n.Down })
	slices.SortStableFunc(down, func(a, b Record) int { return b.Seen.Compare(a.Seen) })
	for i, n := range down {
		if i >= maxDown || max(n.Max, feature.Base) < level || min(now.Sub(n.Seen), now.Sub(since)) > remembered {
			delete(r, n.Name)
		}
	}
}

// List returns the records in the order of their names.
func (r Roster) List() []Record {
	return slices.SortedFunc(maps.Values(r), func(a, b Record) int { return cmp.Compare(a.Name, b.Name) })
}
