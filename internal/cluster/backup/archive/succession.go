package archive

import (
	"cmp"
	"slices"
	"strings"
)

// This file decides in which order backups were made, and which stores carry on the data of others. It uses times only where
// nothing else is known, because a clock may have been wrong.

// Succession is what a backup has noted of those that the location had when it began. Backups of some releases lack it.
type Succession struct {
	// Sequence is higher than theirs.
	Sequence int64 `json:"sequence,omitempty"`
	// After has the IDs of those that bear a later time all the same.
	After []string `json:"after,omitempty"`
	// Succeeds has the origins whose data this one carries on.
	Succeeds map[string]Handover `json:"succeeds,omitempty"`
}

// Handover is the step from one origin to another.
type Handover struct {
	// Sequence is that of the earlier origin's last backup. If it makes another, it lives on, and the later origin is a copy.
	Sequence int64 `json:"sequence"`
	// Skipped is the ID of that backup, if an earlier one was restored instead.
	Skipped string `json:"skipped,omitempty"`
}

const (
	maxAfter = 100
	// singlePrefix and the start of a single server's ID stand for its cluster. A cluster that it grows into has the whole ID.
	singlePrefix = "single:"
)

func (e Entry) sequence() int64 {
	if e.Manifest == nil {
		return 0
	}
	return e.Manifest.Sequence
}

// inOrder returns backups in the order in which they were made.
func inOrder(all []Entry) []Entry {
	slices.SortFunc(all, func(x, y Entry) int {
		return cmp.Or(cmp.Compare(x.sequence(), y.sequence()), x.time().Compare(y.time()), strings.Compare(x.ID, y.ID))
	})
	first := slices.IndexFunc(all, func(e Entry) bool { return e.sequence() > 0 })
	if first <= 0 {
		return all
	}
	// One without a number follows the last that is older, unless that or one before it knows better.
	numbered := all[first:]
	before := make([][]Entry, len(numbered)+1)
	for _, e := range all[:first] {
		place := 0
		for i, n := range numbered {
			if slices.Contains(n.Manifest.After, e.ID) {
				break
			} else if n.time().Before(e.time()) {
				place = i + 1
			}
		}
		before[place] = append(before[place], e)
	}
	for i, n := range numbered {
		before[i] = append(before[i], n)
	}
	return slices.Concat(before...)
}

// succession places a new backup after some others.
func succession(earlier []Entry, s Source) Succession {
	next := Succession{Sequence: 1, Succeeds: predecessors(earlier, s)}
	for _, e := range slices.Backward(earlier) {
		next.Sequence = max(next.Sequence, e.sequence()+1)
		if !e.time().Before(s.Time) && len(next.After) < maxAfter {
			next.After = append(next.After, e.ID)
		}
	}
	return next
}

// lastOfEach returns the last backup of each origin, in order.
func lastOfEach(all []Entry) (last []*Manifest) {
	seen := map[string]bool{}
	for _, e := range slices.Backward(all) {
		if m := e.Manifest; m != nil && !seen[m.Origin()] {
			seen[m.Origin()] = true
			last = append(last, m)
		}
	}
	slices.Reverse(last)
	return last
}

// predecessors returns the origins of earlier backups whose data a source carries on.
func predecessors(earlier []Entry, s Source) map[string]Handover {
	var restored string
	for _, e := range earlier {
		if e.Manifest != nil && e.ID == s.RestoredFrom {
			restored = e.Manifest.Origin()
		}
	}
	found := map[string]Handover{}
	last := lastOfEach(earlier)
	// A restore also replaces the store that had carried on that data. Only the first backup after it can tell which that was.
	var replaced *Manifest
	if restored != "" && !slices.ContainsFunc(last, func(m *Manifest) bool { return m.Origin() == s.Origin() || renamed(m, s) }) {
		replaced = Stores(earlier)[restored]
	}
	for _, m := range last {
		h := Handover{Sequence: m.Sequence}
		succeeded := m.Origin() == restored || m == replaced
		if succeeded && m.ID != s.RestoredFrom {
			h.Skipped = m.ID
		}
		if m.Origin() != s.Origin() {
			if !succeeded && !renamed(m, s) {
				continue
			}
			if _, known := found[m.Origin()]; !known {
				found[m.Origin()] = h
			}
		}
		// What was noted at the time holds, for as long as the origin has backups.
		for _, other := range last {
			if h, ok := m.Succeeds[other.Origin()]; ok {
				found[other.Origin()] = h
			}
		}
	}
	return found
}

// renamed reports whether a source is the store of a backup under a new name: it has got its ID in an upgrade, or has grown
// from a single server into a cluster.
func renamed(m *Manifest, s Source) bool {
	id, single := strings.CutPrefix(m.Cluster, singlePrefix)
	grown := single && id != "" && strings.HasPrefix(s.Cluster, id)
	switch {
	case m.Cluster != s.Cluster && !grown:
		return false
	case m.Store != "":
		return m.Store == s.Store
	}
	// A single server loses its ID with its data. A cluster does not, so it must show that it has the data from then.
	return (single && !grown) || m.Queues == 0 || (!s.OldestQueue.IsZero() && s.OldestQueue.Before(m.Time))
}

// Stores maps the origin of each of some backups, which are in order, to the last backup of the store that has its data now.
func Stores(all []Entry) map[string]*Manifest {
	stores := map[string]*Manifest{}
	last := lastOfEach(all)
	for i, m := range slices.Backward(last) {
		stores[m.Origin()] = m
		for _, later := range last[i+1:] {
			if h, ok := later.Succeeds[m.Origin()]; (ok && m.Sequence <= h.Sequence) || (later.Sequence == 0 && renamed(m, later.Source)) {
				stores[m.Origin()] = stores[later.Origin()]
			}
		}
	}
	return stores
}

// Current returns the last backup of each store that no other has succeeded, in order.
func Current(all []Entry) []*Manifest {
	stores := Stores(all)
	return slices.DeleteFunc(lastOfEach(all), func(m *Manifest) bool { return stores[m.Origin()] != m })
}

// Unrestored returns the last backup of a store that the store of m has replaced without getting its data, or nil. A store whose
// backups went on beside those of m has not been replaced.
func Unrestored(all []Entry, m *Manifest) (replaced *Manifest) {
	stores := Stores(all)
	for _, e := range all {
		switch other := e.Manifest; {
		case other == nil:
		case m.RestoredFrom != "" || stores[other.Origin()] == stores[m.Origin()]:
			return replaced
		case stores[other.Origin()] == other && other.Queues > 0:
			replaced = other
		}
	}
	return replaced
}
