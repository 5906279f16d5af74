package rebalancer

import (
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer/spread"
)

// exchange moves buckets of busy queues, and then idle ones in the other direction.
type exchange struct{ busy, idle []Route }

// planExchange plans the next moves that spread the queues of a layout. movable has what each set can send. target is nil if
// the sets are to keep their numbers of buckets. Otherwise no idle buckets are planned, since reaching the target comes next.
func planExchange(l spread.Layout, sets []Set, movable [][]Bucket, target []int) (x exchange) {
	l.Sets = slices.Clone(l.Sets)
	l.Buckets = maps.Clone(l.Buckets)
	idle := map[string][]Bucket{}
	owned := make([]int, len(sets))
	for i, s := range sets {
		for _, b := range movable[i] {
			if _, busy := l.Buckets[b.ID]; busy {
				l.Buckets[b.ID] = spread.Bucket{Set: i, Movable: true, Bytes: b.Bytes}
			} else {
				idle[s.Name] = append(idle[s.Name], b)
			}
		}
		slices.SortFunc(idle[s.Name], smallestFirst)
		owned[i] = s.Owned()
		l.Sets[i].Room = len(idle[s.Name])
		if target != nil {
			l.Sets[i].Room += target[i] - owned[i]
		}
	}
	after := slices.Clone(sets)
	for _, m := range spread.Plan(l) {
		x.busy = addToRoute(x.busy, sets[m.From].Name, sets[m.To].Name, Bucket{m.Bucket, l.Buckets[m.Bucket].Bytes})
		after[m.From].Counts[shard.Active]--
		after[m.To].Counts[shard.Active]++
	}
	if target != nil {
		return x
	}
	for _, f := range Flows(after, owned) {
		x.idle = append(x.idle, Route{f.Source, f.Destination, idle[f.Source][:f.Count]})
		idle[f.Source] = idle[f.Source][f.Count:]
	}
	return x
}

func addToRoute(routes []Route, source, destination string, b Bucket) []Route {
	for i, r := range routes {
		if r.Source == source && r.Destination == destination {
			routes[i].Buckets = append(r.Buckets, b)
			return routes
		}
	}
	return append(routes, Route{source, destination, []Bucket{b}})
}

func countBuckets(routes []Route) (n int) {
	for _, r := range routes {
		n += len(r.Buckets)
	}
	return n
}

// preferIdle returns the movable buckets without the busy ones, except for those that the flows cannot do without.
func preferIdle(flows []Flow, movable []Bucket, busy map[shard.BucketID]bool) []Bucket {
	want := 0
	for _, f := range flows {
		want += f.Count
	}
	chosen := slices.DeleteFunc(slices.Clone(movable), func(b Bucket) bool { return busy[b.ID] })
	for _, b := range movable {
		if busy[b.ID] && len(chosen) < want {
			chosen = append(chosen, b)
		}
	}
	return chosen
}
