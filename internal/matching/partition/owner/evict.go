package owner

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

const (
	// evictionSample is how many partitions are compared to evict one. It bounds the time under the lock.
	evictionSample = 128
	// maxLeaving is how far Options.MaxPartitions may be exceeded while evicted partitions finish their writes.
	maxLeaving = 64
	// StickyAbsence is how long a worker may not have polled its sticky queue before it counts as gone.
	StickyAbsence = 10 * time.Second
	// evictAfter is how long a partition must be unused to give way to any other.
	evictAfter = StickyAbsence
)

// resident is a partition in memory.
type resident struct {
	id     routing.Partition
	unused time.Duration // 0 while polls or tasks depend on it
}

// chooseEviction returns the partition that gives way to wanted, if any does. It is the longest unused
// of those that are idle, belong to a namespace with far more partitions, or are sticky queues that keep
// out a queue of their own namespace. No rule applies both ways, so two do not keep evicting each other.
func chooseEviction(all []resident, wanted routing.Partition) (id routing.Partition, ok bool) {
	held, most := map[string]int{}, 0
	for _, r := range all {
		held[r.id.Namespace]++
		most = max(most, held[r.id.Namespace])
	}
	var longest time.Duration
	for _, r := range all {
		greedy := held[r.id.Namespace] == most && most > 2*held[wanted.Namespace]+1
		sticky := r.id.Sticky != "" && wanted.Sticky == "" && r.id.Namespace == wanted.Namespace
		if (r.unused >= evictAfter || greedy || sticky) && (!ok || r.unused > longest) {
			id, longest, ok = r.id, r.unused, true
		}
	}
	return id, ok
}

// makeRoom begins to unload a partition in favour of wanted, and reports whether it found one. It does
// not wait, because another call would take the room meanwhile. Its caller holds the lock.
func (t *Table) makeRoom(wanted routing.Partition) bool {
	if len(t.entries)-t.options.MaxPartitions >= maxLeaving {
		return false
	}
	now := t.Monotonic()
	sample := make([]resident, 0, evictionSample)
	for id, e := range t.entries { // in random order
		if len(sample) == evictionSample {
			break
		}
		if e.evicted {
			continue
		}
		sample = append(sample, resident{id, e.unused(now)})
	}
	id, ok := chooseEviction(sample, wanted)
	if ok {
		t.evict(t.entries[id])
	}
	return ok
}

// unused returns how long a partition has been unused, or 0 while polls or tasks depend on it.
func (e *entry) unused(now int64) time.Duration {
	// A partition below the root offers its tasks only while it is in memory.
	if e.Needed() || e.ID().Number != 0 && e.Status.Working.Load() {
		return 0
	}
	return time.Duration(now - max(e.LastUsed(), e.Status.PolledAt.Load()))
}

// evict begins to unload a partition. Its caller holds the lock.
func (t *Table) evict(e *entry) {
	e.evicted = true
	t.endTrial(e)
	t.evictions.Inc()
	e.unload()
}
