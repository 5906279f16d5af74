package pollers

import (
	"slices"
	"time"
)

// The kinds that workers say they handle. These lists are for people and forecasts; package ready has those of matching.

const (
	// kindLists bounds the different lists that a partition keeps. The workers of a queue run a few programs at most, so
	// they share these, and a thousand pollers cost no more than one.
	kindLists = 16
	// kindsTTL is for how long a worker may poll without naming its kinds before they are forgotten. It is longer than
	// a poll can wait.
	kindsTTL = int64(2 * time.Minute)
)

type kindList struct{ kinds []string }

type namedList struct {
	*kindList
	at int64
}

// Kinds returns the kinds of a worker, or nil if they are not known. They must not be changed.
func (w Worker) Kinds() []string {
	if w.kinds == nil || w.Last-w.namedAt > kindsTTL {
		return nil
	}
	return w.kinds.kinds
}

// named records the kinds of a poll that has begun.
func (h *History) named(r *record, kinds []string, now int64) {
	last := namedList{r.kinds, r.namedAt}
	list := h.listOf(kinds)
	r.kinds, r.namedAt = list, now
	if list == nil || last.kindList == nil {
		r.pools = nil
		return
	}
	// A worker with several pools polls for different kinds at once, and handles them all.
	if len(r.pools) < 2 {
		r.pools = nil
		if list == last.kindList || r.Waiting < 2 {
			return
		}
		r.pools = []namedList{last}
	}
	before := len(r.pools)
	r.pools = slices.DeleteFunc(r.pools, func(p namedList) bool { return now-p.at > kindsTTL })
	if i := slices.IndexFunc(r.pools, func(p namedList) bool { return slices.Equal(p.kinds, kinds) }); i < 0 {
		r.pools = append(r.pools[max(len(r.pools)+1-kindLists, 0):], namedList{list, now})
	} else {
		r.pools[i].at = now
		if len(r.pools) == before {
			r.kinds = last.kindList
			return
		}
	}
	var all []string
	for _, p := range r.pools {
		all = append(all, p.kinds...)
	}
	slices.Sort(all)
	r.kinds = h.listOf(slices.Compact(all))
}

// listOf returns nil if there are too many lists. The worker then counts as one that handles everything, until pruneKinds has made room.
func (h *History) listOf(kinds []string) *kindList {
	if i := slices.IndexFunc(h.lists, func(l *kindList) bool { return slices.Equal(l.kinds, kinds) }); i >= 0 {
		return h.lists[i]
	} else if len(h.lists) == kindLists {
		return nil
	}
	h.lists = append(h.lists, &kindList{slices.Clone(kinds)})
	return h.lists[len(h.lists)-1]
}

// pruneKinds drops the lists that no worker has any more.
func (h *History) pruneKinds() {
	h.lists = slices.DeleteFunc(h.lists, func(l *kindList) bool {
		for _, r := range h.by {
			if r.kinds == l {
				return false
			}
		}
		return true
	})
}

// Lists returns the different lists of kinds of the workers that wait, or have polled since a time.
func (h *History) Lists(since int64) (lists [][]string) {
	var seen []*kindList
	for _, r := range h.by {
		if r.Kinds() != nil && (r.Waiting > 0 || r.Last >= since) && !slices.Contains(seen, r.kinds) {
			seen = append(seen, r.kinds)
			lists = append(lists, r.kinds.kinds)
		}
	}
	return lists
}

// Taken returns the kinds that some workers take, or nil if one of them may take every kind.
func (h *History) Taken(workers map[string]struct{}) map[string]bool {
	lists := map[*kindList]bool{}
	for identity := range workers {
		r := h.by[identity]
		if r == nil || !r.OnlyKinds || r.kinds == nil {
			return nil
		}
		lists[r.kinds] = true
	}
	taken := map[string]bool{}
	for list := range lists {
		for _, kind := range list.kinds {
			taken[kind] = true
		}
	}
	return taken
}

// Busy keeps the kinds of a worker from being forgotten although it does not poll, because it is busy with long tasks.
func (h *History) Busy(identity string, now int64) {
	if r := h.by[identity]; r != nil {
		r.busyAt = now
	}
}
