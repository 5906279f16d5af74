package trend

import (
	"cmp"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

const (
	// maxWaitingKinds bounds the kinds of a queue whose tasks are counted.
	maxWaitingKinds = 64
	// maxTakenKinds is the number of kinds beyond which the workers of a queue count as taking all.
	maxTakenKinds = 4096
)

// KindID returns the hash that represents a kind in a report.
func KindID(kind string) uint64 { return xxhash.Sum64String(kind) }

// takesAll reports whether some worker may take every kind. That includes those at a node of a release that reports no kinds.
func takesAll(a *v1.QueueActivity) bool { return len(a.GetWorkers()) > 0 && a.GetKinds() == nil }

// mergeKinds returns the kinds of two activities together. It may reuse those of the first.
func mergeKinds(sum, a *v1.QueueActivity) *v1.KindActivity {
	if takesAll(sum) || takesAll(a) {
		return nil
	}
	all := sum.GetKinds()
	if a.GetKinds() == nil {
		return all
	}
	if all == nil {
		all = &v1.KindActivity{Waiting: map[string]int64{}}
	}
	if all.Taken = union(all.Taken, a.Kinds.Taken); len(all.Taken) > maxTakenKinds {
		return nil
	}
	taken := func(kind string, _ int64) bool {
		_, found := slices.BinarySearch(all.Taken, KindID(kind))
		return found
	}
	maps.DeleteFunc(all.Waiting, taken)
	for kind, n := range a.Kinds.Waiting {
		if !taken(kind, n) && (len(all.Waiting) < maxWaitingKinds || all.Waiting[kind] > 0) {
			all.Waiting[kind] += n
		}
	}
	return all
}

// Unhandled returns the waiting kinds that no worker takes, the most frequent first, from the merged activity of a queue.
// A queue without workers has none, because its trouble is another.
func Unhandled(a *v1.QueueActivity) (all []lag.KindCount) {
	if len(a.GetWorkers()) == 0 {
		return nil
	}
	for kind, n := range a.GetKinds().GetWaiting() {
		all = append(all, lag.KindCount{Kind: kind, Tasks: n})
	}
	slices.SortFunc(all, func(a, b lag.KindCount) int {
		return cmp.Or(cmp.Compare(b.Tasks, a.Tasks), cmp.Compare(a.Kind, b.Kind))
	})
	return all
}
