package timers

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/heaps"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/turn"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// index has the earliest timers of one of the two clocks. All up to its horizon are in memory, and the others only in the store.
//
// A read of the store sees only what was durable when it began. Rows behind the horizon whose batches were not are kept
// in the overlay, and every read is completed from there. The window of fresh tasks works in the same way; see
// window.go in package ready.
type index struct {
	start int64 // the part begins here
	heap  timerHeap
	live  int // rows in the heap that are not gone
	limit int
	whole bool // all rows are in memory, and the horizon has no meaning
	// The horizon is the last row, in key order, that is in memory.
	horizonAt  int64
	horizonSeq uint64
	reading    bool
	readFrom   uint64 // the newest durable batch when the read under way, or the last one, was asked for
	overlay    []*Timer
	durableTo  uint64 // the highest batch that is durable
	// readAfter is a batch that must be durable before the next read. It is set when the horizon goes back. A read
	// could otherwise return rows that were taken from memory before, and whose deletion is still under way.
	readAfter uint64
}

// unread reports whether nothing has been read since the partition was loaded.
func (s *index) unread() bool { return !s.whole && s.horizonAt == s.start }

// beyond reports whether a row is behind the horizon.
func (s *index) beyond(at int64, seq uint64) bool {
	if s.whole {
		return false
	}
	return at > s.horizonAt || at == s.horizonAt && seq > s.horizonSeq
}

// add takes a row that the open batch writes.
func (s *index) add(u *Timer) {
	if s.beyond(u.At, u.Seq) {
		s.overlay = append(s.overlay, u)
		return
	}
	s.push(u)
	s.shrink(u.batch)
}

func (s *index) push(u *Timer) {
	heap.Push(&s.heap, u)
	s.live++
}

// shrink leaves the later half of the rows to the store if there are too many. batch is the newest one.
func (s *index) shrink(batch uint64) {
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
	slices.SortFunc(kept, compare)
	last := kept[s.limit-1]
	s.whole, s.horizonAt, s.horizonSeq = false, last.At, last.Seq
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
func (s *index) durable(number uint64) {
	s.durableTo = max(s.durableTo, number)
	// A read that has already begun may not see them, and will need the overlay as it is.
	if !s.reading {
		s.overlay = slices.DeleteFunc(s.overlay, func(u *Timer) bool { return u.gone || u.batch <= s.durableTo })
	}
}

// wantsRead reports whether the index should be filled from the store.
func (s *index) wantsRead(now turn.State) bool {
	return !s.whole && !s.reading && s.live < s.limit/2 && now.Readable(s.readAfter)
}

// mayBeDue reports whether a row may be due, here or in the store.
func (s *index) mayBeDue(now int64) bool {
	if at, ok := s.first(); ok && at <= now {
		return true
	}
	// Rows in the store are later than those here. So they matter only if there are none here, or if a read may bring
	// some.
	return !s.whole && (s.reading || s.live == 0) && s.horizonAt <= now
}

// Read asks for rows behind a key, in the part of the timer index that this key is in.
type Read struct {
	after key
	limit int
}

// Page answers Read.
type Page struct {
	after int64 // the time of Read.after
	rows  []*Timer
	whole bool // there are no more rows in this part
}

// Run reads the rows.
func (r Read) Run(v rows.View, uid uint64) (Page, error) {
	// With another byte, the first key is the one behind the last row that was read.
	from := append(rows.AppendTimerKey(nil, uid, r.after.at, r.after.seq), 0)
	// The times of the wall clock end where those of the partition's clock begin.
	to := rows.UIDEnd(uid)
	if r.after.at >= 0 {
		to = rows.AppendTimerKey(nil, uid, rows.OwnTime, 0)
	}
	out := Page{after: r.after.at, whole: true}
	var bad error
	err := v.Scan(rows.SpaceTimers, from, to, false, func(key, value []byte) bool {
		// Only a row beyond the limit shows that there are more.
		if len(out.rows) >= r.limit {
			out.whole = false
			return false
		}
		u := &Timer{At: int64(binary.BigEndian.Uint64(key[8:])), Seq: rows.LastSeq(key)}
		if bad = u.Decode(value); bad != nil {
			return false
		}
		out.rows = append(out.rows, u)
		return true
	})
	if err == nil {
		err = bad
	}
	return out, err
}

// Has reports whether the page has the timer of a task.
func (p Page) Has(seq uint64) bool {
	return slices.ContainsFunc(p.rows, func(u *Timer) bool { return u.Seq == seq })
}

// got takes the result of a read. skip reports rows that must not come back from the store, and batch is the newest
// one.
func (s *index) got(r Page, batch uint64, skip func(key) bool) {
	s.reading = false
	seen := make(map[uint64]struct{}, len(r.rows))
	// The horizon is how far the store was read. Rows that are skipped below move it as well. If they did not, and all
	// rows were skipped, the next read would return the same ones again.
	for _, u := range r.rows {
		s.horizonAt, s.horizonSeq = u.At, u.Seq
	}
	if r.whole {
		s.whole = true
	}
	overlay := s.overlay
	s.overlay = nil
	for _, u := range r.rows {
		if !skip(key{u.At, u.Seq}) {
			s.push(u)
			// A row that is skipped is not seen: its task may have a newer one in the overlay.
			seen[u.Seq] = struct{}{}
		}
	}
	// Of the overlay, the read has missed what is within the new horizon and was not returned.
	for _, u := range overlay {
		if u.gone {
			continue
		}
		if _, dup := seen[u.Seq]; dup {
			continue
		}
		if s.beyond(u.At, u.Seq) {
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
func (s *index) first() (int64, bool) {
	s.trim()
	if len(s.heap) == 0 {
		return 0, false
	}
	return s.heap[0].At, true
}

func (s *index) trim() {
	for len(s.heap) > 0 && s.heap[0].gone {
		heap.Pop(&s.heap)
	}
}

// popDue returns the earliest row if it is due. It must also be durable, because the task's body is read from the store
// next.
func (s *index) popDue(now int64) *Timer {
	s.trim()
	if len(s.heap) == 0 || s.heap[0].At > now || s.heap[0].batch > s.durableTo {
		return nil
	}
	s.live--
	return heap.Pop(&s.heap).(*Timer)
}

// remove takes the row of a task out of memory. It returns nil if it is not in the heap.
func (s *index) remove(at int64, seq uint64) *Timer {
	// Looking through all rows is good enough: they are bounded, and tasks that simply come due do not get here.
	if !s.beyond(at, seq) {
		for i, u := range s.heap {
			if u.Seq == seq && !u.gone {
				u.gone = true
				s.live--
				// A task that is debounced again and again would fill the heap with rows that are gone.
				heap.Remove(&s.heap, i)
				return u
			}
		}
	}
	// A read that has already begun may still return the row. Table.Delete takes care of that.
	for _, u := range s.overlay {
		if u.Seq == seq {
			u.gone = true
		}
	}
	return nil
}

// compare is the order of the keys in the store. That compares times as unsigned numbers, but within one part
// of the timer index all have the same sign.
func compare(a, b *Timer) int {
	if a.At != b.At {
		return cmp.Compare(a.At, b.At)
	}
	return cmp.Compare(a.Seq, b.Seq)
}

// timerHeap has the rows of a part of the timer index, the earliest first.
type timerHeap = heaps.Of[*Timer, byTime]

type byTime struct{}

func (byTime) Before(a, b *Timer) bool { return compare(a, b) < 0 }
func (byTime) Moved(*Timer, int)       {}
