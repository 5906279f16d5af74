package search

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A list of the newest tasks merges the parts of each partition by sequence number, and the partitions by the times of the adds.
// Neither changes during a task's life, so a task keeps its place.

// Item is a task that a step has looked at.
type Item struct {
	Seq     uint64
	AddedAt int64
	// Match is the encoded task, if it matches.
	Match string
	// Unreadable says that this is its verdict. Such a task takes its turn like a match, because a step reads further than a
	// page goes, and only so is it counted on exactly one page. It is not among the Fields.
	Unreadable bool
	// Behind is where PartFront goes on after the task, and empty in other parts. It is not among the Fields.
	Behind string
}

// PartFront has the fresh tasks that rows.PartTail leaves out, and is walked as it is stored. That is the order of the adds unless
// fairness or priorities change it, so it continues the tail. It has a cursor of its own, and lists each task in any order.
const PartFront = rows.Parts

// missed reports whether the item only says how far the step has come.
func (it *Item) missed() bool { return it.Match == "" && !it.Unreadable }

func (it *Item) Fields() []any { return []any{&it.Seq, &it.AddedAt, &it.Match} }

// Place is where a list continues.
type Place struct {
	// At and UID are the time and the partition of the oldest task so far. At one time, higher uids come first.
	At  int64
	UID uint64
	// cursors has the uid and Source.Before of the partitions that come next. The others are entered by time, which takes a
	// bisection, and is not exact where a clock has gone back.
	cursors string
}

func (p *Place) Fields() []any { return []any{&p.At, &p.UID, &p.cursors} }

// placeCursors bounds Place.cursors, since a place is part of a URL.
const placeCursors = 64

// cursorBytes is the size of an element of Place.cursors.
const cursorBytes = 16

// Enter returns the source for a partition. Its caller still has to skip the parts that are empty.
func (p *Place) Enter(m *rows.Meta) *Source {
	s := &Source{UID: m.UID, Before: m.NextSeq, NotAfter: rows.Never, at: min(m.LastAdded, p.At)}
	for c := []byte(p.cursors); len(c) >= cursorBytes; c = c[cursorBytes:] {
		if binary.BigEndian.Uint64(c) == m.UID {
			s.Before = binary.BigEndian.Uint64(c[8:])
			for part := range s.done {
				s.done[part] = s.Before == 0
			}
			return s
		}
	}
	if m.LastAdded >= p.At {
		s.NotAfter = p.At
		if m.UID >= p.UID {
			s.NotAfter--
		}
	}
	return s
}

// Source is what is left to list of a partition.
type Source struct {
	UID uint64
	// Before is above the sequence numbers that are left. Unless NotAfter is rows.Never, the first of those may have been added after
	// that time, and so belong to earlier pages.
	Before   uint64
	NotAfter int64

	// Front is where PartFront continues.
	Front string

	at    int64 // of the next item, or an upper bound while a part has to be read
	items [PartFront + 1][]Item
	done  [PartFront + 1]bool
}

// Skip says that a part is empty.
func (s *Source) Skip(part rows.Part) { s.done[part] = true }

// unread returns a part that has to be read before the next item is known.
func (s *Source) unread() (rows.Part, bool) {
	for part := range rows.Parts {
		if len(s.items[part]) == 0 && !s.done[part] {
			return part, true
		}
	}
	return PartFront, len(s.items[rows.PartTail])+len(s.items[PartFront]) == 0 && !s.done[PartFront]
}

// peek returns the next item, whose Seq is 0 if there is none. Of a task that has gone on between two reads, the later state counts.
func (s *Source) peek() (next Item) {
	for _, items := range s.items {
		if len(items) > 0 && (items[0].Seq > next.Seq || (items[0].Seq == next.Seq && !items[0].missed())) {
			next = items[0]
		}
	}
	return next
}

func (s *Source) take() Item {
	next := s.peek()
	for part, items := range s.items {
		if len(items) > 0 && items[0].Seq == next.Seq {
			s.Front = cmp.Or(items[0].Behind, s.Front)
			s.items[part] = items[1:]
		}
	}
	s.Before = min(s.Before, next.Seq)
	return next
}

// skipMisses moves past the tasks that a step has found not to match, so that the next page does not read them again.
func (s *Source) skipMisses() {
	for {
		_, unread := s.unread()
		next := s.peek()
		if unread || next.Seq == 0 || !next.missed() {
			return
		}
		s.take()
		if next.AddedAt <= s.NotAfter && next.Behind == "" {
			s.NotAfter = rows.Never
		}
	}
}

func compareSources(a, b *Source) int {
	return cmp.Or(cmp.Compare(b.at, a.at), cmp.Compare(b.UID, a.UID))
}

type sourceHeap []*Source

func (h sourceHeap) Len() int           { return len(h) }
func (h sourceHeap) Less(i, j int) bool { return compareSources(h[i], h[j]) < 0 }
func (h sourceHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *sourceHeap) Push(s any)        { *h = append(*h, s.(*Source)) }

func (h *sourceHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// Merge lists the items of its sources. Until it is Done, its caller either serves Unread with Supply, or calls Take.
type Merge struct {
	sources sourceHeap
	// finished has sources without any task left. Their Before is 0.
	finished []*Source
	place    Place
	// Advanced says that Place has changed.
	Advanced bool
}

// NewMerge begins at the place that the sources come from.
func NewMerge(from Place, sources []*Source) *Merge {
	m := &Merge{place: from}
	for _, s := range sources {
		if _, ok := s.unread(); ok {
			heap.Push(&m.sources, s)
		} else if s.Before == 0 {
			m.finished = append(m.finished, s)
		}
	}
	return m
}

// Done reports whether all items have been taken.
func (m *Merge) Done() bool { return len(m.sources) == 0 }

// Unread returns the part that has to be read next, if any.
func (m *Merge) Unread() (*Source, rows.Part, bool) {
	part, ok := m.sources[0].unread()
	return m.sources[0], part, ok
}

// Supply takes the next items of that part. There must be some, unless the part is done.
func (m *Merge) Supply(items []Item, done bool) {
	s, part, _ := m.Unread()
	s.items[part] = items
	s.done[part] = done
	m.reorder()
}

// Take returns the next item, or an empty one in place of an item of an earlier page.
func (m *Merge) Take() Item {
	s := m.sources[0]
	item := s.take()
	m.reorder()
	if item.Behind == "" {
		if item.AddedAt > s.NotAfter {
			return Item{}
		}
		s.NotAfter = rows.Never
	}
	if item.AddedAt < m.place.At || (item.AddedAt == m.place.At && s.UID < m.place.UID) {
		m.place = Place{At: item.AddedAt, UID: s.UID}
	}
	m.Advanced = true
	return item
}

func (m *Merge) reorder() {
	s := m.sources[0]
	if _, ok := s.unread(); ok {
		return
	}
	next := s.peek()
	if next.Seq == 0 {
		heap.Pop(&m.sources)
		m.finished = append(m.finished, &Source{UID: s.UID, NotAfter: rows.Never})
		return
	}
	s.at = next.AddedAt
	heap.Fix(&m.sources, 0)
}

// Place returns where the next page begins, and ends the merge.
func (m *Merge) Place() Place {
	var cursors []byte
	for _, s := range append(slices.SortedFunc(slices.Values(m.sources), compareSources), m.finished...) {
		s.skipMisses()
		if s.NotAfter == rows.Never && len(cursors) < placeCursors*cursorBytes {
			cursors = binary.BigEndian.AppendUint64(cursors, s.UID)
			cursors = binary.BigEndian.AppendUint64(cursors, s.Before)
		}
	}
	return Place{At: m.place.At, UID: m.place.UID, cursors: string(cursors)}
}
