package partition

import (
	"container/heap"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// upcomingTask is a row of the timer index in memory, without the task's body.
type upcomingTask struct {
	at    int64 // as in the row's key; see rows.OwnTime
	seq   uint64
	batch uint64 // the batch that writes the row; 0 if it was read
	gone  bool   // removed; heaps and lists drop it when they come across it
	ready bool   // the task is ready, or dead instead
	size  int32  // of the body, if a lease has told it; the row does not
	rows.Scheduled
}

// timerIndex has the earliest timers of one of the two clocks. Those behind its horizon are only in the store.
//
// A read of the store sees only what was durable when it began. Rows behind the horizon whose batches were not are kept
// in the overlay, and every read is completed from there. The window of fresh tasks works in the same way; see
// window.go.
type timerIndex struct {
	start int64 // the part begins here
	heap  upcomingHeap
	live  int // rows in the heap that are not gone
	limit int
	whole bool // all rows are in memory, and the horizon has no meaning
	// The horizon is the last row, in key order, that is in memory.
	horizonAt  int64
	horizonSeq uint64
	reading    bool
	readFrom   uint64 // the newest durable batch when the read under way, or the last one, was asked for
	overlay    []*upcomingTask
	durableTo  uint64 // the highest batch that is durable
	// readAfter is a batch that must be durable before the next read. It is set when the horizon goes back. A read
	// could otherwise return rows that were taken from memory before, and whose deletion is still under way.
	readAfter uint64
}

// init sets the horizon before the first row, so that everything has to be read, unless the timer index is known to be
// empty.
func (s *timerIndex) init(start int64, limit int, empty bool) {
	s.start, s.horizonAt, s.limit, s.whole = start, start, limit, empty
}

// unread reports whether nothing has been read since the partition was loaded.
func (s *timerIndex) unread() bool { return !s.whole && s.horizonAt == s.start }

// timerKey identifies a row of the timer index.
type timerKey struct {
	at  int64
	seq uint64
}

// beyond reports whether a row is behind the horizon.
func (s *timerIndex) beyond(at int64, seq uint64) bool {
	if s.whole {
		return false
	}
	return at > s.horizonAt || at == s.horizonAt && seq > s.horizonSeq
}

// add takes a row that the open batch writes.
func (s *timerIndex) add(u *upcomingTask) {
	if s.beyond(u.at, u.seq) {
		s.overlay = append(s.overlay, u)
		return
	}
	s.push(u)
	s.shrink(u.batch)
}

func (s *timerIndex) push(u *upcomingTask) {
	heap.Push(&s.heap, u)
	s.live++
}

// shrink leaves the later half of the rows to the store if there are too many. batch is the newest one.
func (s *timerIndex) shrink(batch uint64) {
	// A read under way continues from the present horizon, so that must not move. And the limit is exceeded by far
	// before anything happens, so that the sorting below is rare.
	if s.live <= 2*s.limit || s.reading {
		return
	}
	kept := s.heap[:0]
	for _, u := range s.heap {
		if !u.gone {
			kept = append(kept, u)
		}
	}
	clear(s.heap[len(kept):])
	slices.SortFunc(kept, compareUpcoming)
	last := kept[s.limit-1]
	s.whole, s.horizonAt, s.horizonSeq = false, last.at, last.seq
	s.readAfter = batch
	// The next read finds the others. Those that are not durable yet it might miss.
	for _, u := range kept[s.limit:] {
		if u.batch > s.durableTo {
			s.overlay = append(s.overlay, u)
		}
	}
	clear(kept[s.limit:])
	s.heap = kept[:s.limit] // a sorted list is a heap
	s.live = s.limit
}

// durable records that all batches up to number are durable. A read that begins from now on sees their rows.
func (s *timerIndex) durable(number uint64) {
	s.durableTo = max(s.durableTo, number)
	// A read that has already begun may not see them, and will need the overlay as it is.
	if !s.reading {
		s.overlay = slices.DeleteFunc(s.overlay, func(u *upcomingTask) bool { return u.gone || u.batch <= s.durableTo })
	}
}

// wantsRead reports whether the index should be filled from the store. idle says that every batch with rows is durable.
func (s *timerIndex) wantsRead(idle bool) bool {
	// readAfter may be a batch that was never written because it stayed empty. Without idle, the read could wait for it
	// forever.
	return !s.whole && !s.reading && s.live < s.limit/2 && (idle || s.readAfter <= s.durableTo)
}

// mayBeDue reports whether a row may be due, here or in the store.
func (s *timerIndex) mayBeDue(now int64) bool {
	if at, ok := s.first(); ok && at <= now {
		return true
	}
	// Rows in the store are later than those here. So they matter only if there are none here, or if a read may bring
	// some.
	return !s.whole && (s.reading || s.live == 0) && s.horizonAt <= now
}

// readTimers asks for rows behind a key, in the part of the timer index that this key is in.
type readTimers struct {
	afterAt  int64
	afterSeq uint64
	limit    int
}

// timerRows answers readTimers.
type timerRows struct {
	after int64 // readTimers.afterAt
	rows  []*upcomingTask
	whole bool // there are no more rows in this part
}

func (e timerRows) step(c *Partition) { c.gotTimers(e) }

// got takes the result of a read. skip reports rows that must not come back from the store, and batch is the newest
// one.
func (s *timerIndex) got(r timerRows, batch uint64, skip func(timerKey) bool) {
	s.reading = false
	seen := make(map[uint64]struct{}, len(r.rows))
	// The horizon is how far the store was read. Rows that are skipped below move it as well. If they did not, and all
	// rows were skipped, the next read would return the same ones again.
	for _, u := range r.rows {
		s.horizonAt, s.horizonSeq = u.at, u.seq
	}
	if r.whole {
		s.whole = true
	}
	overlay := s.overlay
	s.overlay = nil
	for _, u := range r.rows {
		if !skip(timerKey{u.at, u.seq}) {
			s.push(u)
			// A row that is skipped is not seen: its task may have a newer one in the overlay.
			seen[u.seq] = struct{}{}
		}
	}
	// Of the overlay, the read has missed what is within the new horizon and was not returned.
	for _, u := range overlay {
		if u.gone {
			continue
		}
		if _, dup := seen[u.seq]; dup {
			continue
		}
		if s.beyond(u.at, u.seq) {
			if u.batch > s.durableTo {
				s.overlay = append(s.overlay, u)
			}
			continue
		}
		s.push(u)
	}
	s.shrink(batch)
}

// first returns the earliest time in memory.
func (s *timerIndex) first() (int64, bool) {
	s.trim()
	if len(s.heap) == 0 {
		return 0, false
	}
	return s.heap[0].at, true
}

func (s *timerIndex) trim() {
	for len(s.heap) > 0 && s.heap[0].gone {
		heap.Pop(&s.heap)
	}
}

// popDue returns the earliest row if it is due. It must also be durable, because the task's body is read from the store
// next.
func (s *timerIndex) popDue(now int64) *upcomingTask {
	s.trim()
	if len(s.heap) == 0 || s.heap[0].at > now || s.heap[0].batch > s.durableTo {
		return nil
	}
	s.live--
	return heap.Pop(&s.heap).(*upcomingTask)
}

// remove takes the row of a task out of memory. It returns nil if it is not in the heap.
func (s *timerIndex) remove(at int64, seq uint64) *upcomingTask {
	// Looking through all rows is good enough: they are bounded, and tasks that simply come due do not get here.
	if !s.beyond(at, seq) {
		for i, u := range s.heap {
			if u.seq == seq && !u.gone {
				u.gone = true
				s.live--
				// A task that is debounced again and again would fill the heap with rows that are gone.
				heap.Remove(&s.heap, i)
				return u
			}
		}
	}
	// A read that has already begun may still return the row. hideScheduled takes care of that.
	for _, u := range s.overlay {
		if u.seq == seq {
			u.gone = true
		}
	}
	return nil
}

// compareUpcoming is the order of the keys in the store. That compares times as unsigned numbers, but within one part
// of the timer index all have the same sign.
func compareUpcoming(a, b *upcomingTask) int {
	switch {
	case a.at != b.at:
		if a.at < b.at {
			return -1
		}
		return 1
	case a.seq < b.seq:
		return -1
	case a.seq > b.seq:
		return 1
	}
	return 0
}

// upcomingHeap has the rows of a part of the timer index, the earliest first.
type upcomingHeap = heapOf[*upcomingTask, byTime]

type byTime struct{}

func (byTime) before(a, b *upcomingTask) bool { return compareUpcoming(a, b) < 0 }
func (byTime) moved(*upcomingTask, int)       {}
