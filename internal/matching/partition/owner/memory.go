package owner

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// Options.MemoryBytes is kept in two ways, after S3-FIFO (Yang et al., 2023).
//
// A partition that was just loaded is on trial, and only a few can be. When it has to give way, it stays if it was used
// again meanwhile, and is unloaded otherwise. So a flood of queues that are used once takes little memory, and displaces
// no queue that is in use. A partition that is wanted again soon after its trial gets no second one.
//
// Beyond the limit, partitions that have been unused for a while are unloaded. Busy ones never are, because they would
// be loaded again at once, and no call is refused.

const (
	// trialShare is the part of the limit that partitions on trial would take if they were empty.
	trialShare = 16
	// oneUse is how long the calls last for which a partition was loaded.
	oneUse = 100 * time.Millisecond
	// crowdedAfter replaces evictAfter while the partitions would exceed the limit even if they were empty.
	crowdedAfter = time.Second
	// looksPerLoad bounds the time under the lock.
	looksPerLoad = 8
)

// dismissed has the hashes of partitions that were unloaded after their trial, until others take their places.
type dismissed [1 << 15]uint32

func (d *dismissed) place(hash uint32) *uint32 { return &d[hash%uint32(len(d))] }

// admit makes room for a partition that is about to be loaded. Its caller holds the lock.
func (t *Table) admit(e *entry) {
	if hash := e.ID().Hash(); *t.dismissed.place(hash) != hash || t.excess() > 0 {
		e.trial = t.trials.PushBack(e)
	}
	t.shed(looksPerLoad)
}

// Shed unloads all partitions for which Options.MemoryBytes has no room.
func (t *Table) Shed() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.shed(len(t.entries))
}

// shed looks at a limited number of partitions. Its caller holds the lock.
func (t *Table) shed(looks int) {
	now, room := t.Monotonic(), int(t.options.MemoryBytes/partition.EmptyBytes)
	for i := 0; i < looks && t.trials.Len() > room/trialShare; i++ {
		e := t.trials.Front().Value.(*entry)
		unused := time.Duration(now - e.LastUsed())
		once := !e.running() || time.Duration(e.LastUsed()-e.loadedAt) < oneUse
		if once && unused < oneUse {
			break
		}
		if t.endTrial(e); once && e.spare(now, oneUse) {
			hash := e.ID().Hash()
			*t.dismissed.place(hash) = hash
			t.evict(e)
		}
	}
	excess, after := t.excess(), evictAfter
	if excess <= 0 {
		return
	}
	if len(t.entries) > room {
		after = crowdedAfter
	}
	for _, e := range t.entries { // in random order
		if looks--; looks < 0 || excess <= 0 {
			return
		}
		if e.spare(now, after) {
			excess -= e.Metrics.Bytes()
			t.evict(e)
		}
	}
}

func (t *Table) excess() int64 { return t.Activity.Bytes() - t.options.MemoryBytes }

func (t *Table) endTrial(e *entry) {
	if e.trial != nil {
		t.trials.Remove(e.trial)
		e.trial = nil
	}
}

// spare reports whether a partition can be unloaded because nothing has depended on it for some time.
func (e *entry) spare(now int64, after time.Duration) bool {
	if e.evicted || !e.running() {
		return false
	}
	// A sticky queue takes tasks only while it is in memory, and the partitions of a queue load each other.
	if e.ID().Sticky != "" || e.Counts().GetRead() > 1 {
		after = evictAfter
	}
	return e.unused(now) >= after
}
