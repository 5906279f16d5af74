package ready

import (
	"math/bits"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/readahead"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Polls that take only some kinds, or not all versions of journals.
//
// Such a poll gets the first ready task that it takes. The others stay where they are, in memory and in the store, so
// nothing else has to know that they were passed over. As long as every poll takes the task that goes next, that costs
// one look at its kind. A list of kinds that refuses it gets a filter, which all polls with that list share:
//
//   - it searches the tasks in memory, and remembers which ones it has refused (this file);
//   - if refused tasks fill the memory, it reads its own ones from further back in the store (kinds_ahead.go);
//   - while it finds nothing, offers say so, and the parent sends none of its polls here (partition/forward.go);
//   - tasks that no filter takes get no share of the queue's limits (kinds_limits.go).

const (
	// MaxFilters bounds the lists that have filters. Beyond it, the one that was used longest ago makes room.
	MaxFilters = 255
	// filterTTL is how long a filter outlives its last poll. A new one has to search the store from the beginning.
	filterTTL = int64(5 * time.Minute)
	// noPriority is behind all priorities.
	noPriority = rows.MaxPriority + 1
)

// Selection is the part of a poll that says which tasks it takes.
type Selection struct {
	Kinds       []string // that the worker handles, if it says so
	OnlyKinds   bool     // the poll gets no other tasks
	OldJournals bool     // the poll gets no task with rows.FlagParallel

	readAheadLimit uint32  // see ReadsAheadFor
	filter         *filter // nil until it has refused a task
	hash           uint64  // see KindsHash
}

// filter is a list of kinds that has refused a task.
type filter struct {
	selector
	hash    uint64
	slot    uint8 // in Queue.filters
	dropped bool
	usedAt  int64 // monotonic clock
	// See kinds_limits.go.
	demandedUntil int64 // monotonic clock
	demandRound   uint64
	// empty says that it is certain to take none of the tasks that may be handed out.
	empty bool
	// found is the priority of the task that its last search found, if that is in the window; otherwise noPriority.
	found uint8
	// skipTo has for each priority a position before which it takes none of the tasks without a fairness key.
	skipTo [rows.MaxPriority + 1]rows.Position
	ahead  readahead.Reader
}

// HasKind reports whether the kind of a task's body is in a list.
func HasKind(kinds []string, body []byte) bool {
	kind := rows.BodyKind(body)
	for _, k := range kinds {
		if k == string(kind) {
			return true
		}
	}
	return false
}

// selector says which tasks a poll takes.
type selector struct {
	onlyKinds   bool
	kinds       []string
	oldJournals bool
}

func (s selector) selects(body []byte) bool {
	return (!s.onlyKinds || HasKind(s.kinds, body)) && (!s.oldJournals || !rows.BodyHasFlag(body, rows.FlagParallel))
}

// Takes reports whether the poll takes a task.
func (p *Selection) Takes(body []byte) bool {
	return selector{p.OnlyKinds, p.Kinds, p.OldJournals}.selects(body)
}

// TakesAll reports whether the poll takes every task.
func (p *Selection) TakesAll() bool { return !p.OnlyKinds && !p.OldJournals }

// FindsNothing reports whether a poll is known to take none of the tasks that may be handed out.
func (p *Selection) FindsNothing() bool { return p.filter != nil && p.filter.empty }

// KindsHash identifies the kinds that a poll takes, also to other partitions. It is 0 if the poll takes all.
func (p *Selection) KindsHash() uint64 {
	if p.TakesAll() || p.hash != 0 {
		return p.hash
	}
	if p.OnlyKinds {
		// A sum does not depend on the order.
		for _, kind := range p.Kinds {
			p.hash += passHash(0, kind)
		}
	}
	if p.OldJournals {
		p.hash += passHash(0, "") // No kind is empty.
	}
	p.hash |= 1
	return p.hash
}

// bit stands for the filter in Task.refused. Only the first filters have one; the others look at each kind again.
func (f *filter) bit() uint32 { return 1 << f.slot }

func (f *filter) takes(t *Task) bool {
	if t.gone || t.refused&f.bit() != 0 {
		return false
	}
	ok := f.selects(t.Body)
	if !ok {
		t.refused |= f.bit()
	}
	return ok
}

// eachFilter yields the filters.
func (q *Queue) eachFilter(yield func(*filter) bool) {
	for _, f := range q.filters {
		if f != nil && !yield(f) {
			return
		}
	}
}

// HasFilters reports whether some workers have refused tasks lately.
func (q *Queue) HasFilters() bool { return len(q.filters) > 0 }

// FilterHashes yields the KindsHash of each list that has a filter.
func (q *Queue) FilterHashes(yield func(uint64) bool) {
	for f := range q.eachFilter {
		if !yield(f.hash) {
			return
		}
	}
}

// MayHaveFor reports whether the polls with a KindsHash may find a task. It must follow a call of Next in the same turn.
func (q *Queue) MayHaveFor(kinds uint64) bool {
	f := q.filterByHash(kinds)
	return f == nil || q.search(f) != nil
}

// filterByHash returns the filter of a list, or nil.
func (q *Queue) filterByHash(hash uint64) *filter {
	for f := range q.eachFilter {
		if f.hash == hash {
			return f
		}
	}
	return nil
}

// NextFor returns the next task that a poll may get, or nil. It ignores the limit of the whole queue.
func (q *Queue) NextFor(p *Selection) *Task {
	t := q.Next()
	if t == nil || p.TakesAll() {
		return t
	}
	if p.filter == nil || p.filter.dropped {
		if p.Takes(t.Body) {
			return t
		}
		p.filter = q.filterOf(p)
		p.readAheadLimit = p.filter.ahead.CaughtUp() + 2*readahead.Lanes
	}
	p.filter.usedAt = q.now
	return q.search(p.filter)
}

// filterOf returns the filter for a poll's kinds, which it makes if there is none.
func (q *Queue) filterOf(p *Selection) *filter {
	if f := q.filterByHash(p.KindsHash()); f != nil {
		return f
	}
	if len(q.filters) == MaxFilters && !slices.Contains(q.filters, nil) {
		oldest := q.filters[0]
		for f := range q.eachFilter {
			if f.usedAt < oldest.usedAt {
				oldest = f
			}
		}
		q.dropFilter(oldest)
	}
	slot := slices.Index(q.filters, nil)
	if slot < 0 {
		slot, q.filters = len(q.filters), append(q.filters, nil)
	}
	f := &filter{selector: selector{p.OnlyKinds, slices.Clone(p.Kinds), p.OldJournals}, hash: p.KindsHash(), slot: uint8(slot)}
	f.ahead = readahead.NewReader()
	q.filters[slot] = f
	return f
}

// SweepFilters drops the filters of workers that are gone.
func (q *Queue) SweepFilters() {
	for _, f := range slices.Clone(q.filters) {
		if f != nil && q.now-f.usedAt > filterTTL {
			q.dropFilter(f)
		}
	}
}

// dropFilter removes a filter and its marks, and leaves the fresh tasks that it has read ahead to the store again.
func (q *Queue) dropFilter(f *filter) {
	var own []*Task
	for i := range q.lanes {
		q.lanes[i].each(func(k *keyQueue) {
			for n := range k.count {
				t := k.at(n)
				t.refused &^= f.bit()
				if t.ahead == f.slot+1 && !t.gone {
					own = append(own, t)
				}
			}
		})
	}
	// The order of a map is random, and runs of a partition must be repeatable.
	slices.SortFunc(own, func(a, b *Task) int { return a.position().Compare(b.position()) })
	for _, t := range own {
		q.dropAhead(t)
	}
	// Tasks that came due have no way back into the timer index, so they stay.
	for _, t := range q.due {
		t.refused &^= f.bit()
		if t.ahead == f.slot+1 {
			t.ahead = 0
		}
	}
	f.dropped, f.empty, q.filters[f.slot] = true, false, nil
	for n := len(q.filters); n > 0 && q.filters[n-1] == nil; n-- {
		q.filters = q.filters[:n-1]
	}
	for _, t := range own {
		q.missedFresh(t)
	}
}

// tellFilters must be called when a task has come into memory, or has got another body.
func (q *Queue) tellFilters(t *Task) {
	t.refused = 0
	for f := range q.eachFilter {
		if !f.takes(t) {
			continue
		}
		f.empty = false
		if t.queue.bpos >= 0 {
			q.wantLoan(t.queue) // It may have been skipped.
		}
		if skipTo := &f.skipTo[t.queue.priority]; t.DueAt == 0 && t.position().Before(*skipTo) {
			*skipTo = t.position()
		}
	}
}

// PassesOver reports whether some workers take none of the tasks here.
func (q *Queue) PassesOver() bool {
	for f := range q.eachFilter {
		if f.empty {
			return true
		}
	}
	return false
}

// search is Next for the tasks that a filter takes. It must follow a call of Next in the same turn.
func (q *Queue) search(f *filter) *Task {
	for !f.empty {
		s := keySearch{q: q, f: f}
		for busy := q.busy; busy != 0 && s.best == nil; busy &= busy - 1 {
			s.visit(q.lanes[bits.TrailingZeros8(busy)].heap, 0)
		}
		switch t := s.best; {
		case t == nil:
			f.empty, f.found = true, noPriority
		case !q.setAside(t.queue):
			f.found = t.queue.priority
			if t.ahead != 0 {
				f.found = noPriority
			}
			return t
		}
	}
	return nil
}

// keySearch finds the fairness key whose turn it is, if only the tasks count that a filter takes.
type keySearch struct {
	q    *Queue
	f    *filter
	best *Task
	pass uint64
}

func (s *keySearch) beats(pass, seq uint64) bool {
	return s.best == nil || pass < s.pass || pass == s.pass && seq < s.best.Seq
}

// visit searches a heap from element i down. It ends at keys that would lose even with their first tasks.
func (s *keySearch) visit(keys laneHeap, i int) {
	if i >= len(keys) || !s.beats(keys[i].next, keys[i].nextSeq) {
		return
	}
	if t := s.f.firstDue(keys[i].due, 0, s.f.firstFresh(keys[i])); t != nil {
		if pass := s.q.passOf(t); s.beats(pass, t.Seq) {
			s.best, s.pass = t, pass
		}
	}
	s.visit(keys, 2*i+1)
	s.visit(keys, 2*i+2)
}

// firstFresh returns the first fresh task of a key that the filter takes, or nil.
func (f *filter) firstFresh(k *keyQueue) *Task {
	i, skipTo := 0, &f.skipTo[k.priority]
	if k.key == "" {
		i = k.index(*skipTo)
	}
	var found *Task
	for ; i < k.count && found == nil; i++ {
		t := k.at(i)
		if k.key == "" {
			*skipTo = t.position()
		}
		if f.takes(t) {
			found = t
		}
	}
	return found
}

// firstDue searches a heap from element i down for a task that the filter takes and that has been ready for longer than
// best, which may be nil. It returns the one that goes first.
func (f *filter) firstDue(due dueHeap, i int, best *Task) *Task {
	if i >= len(due) || best != nil && !(byReady{}).Before(due[i], best) {
		return best
	}
	if f.takes(due[i]) {
		return due[i]
	}
	return f.firstDue(due, 2*i+2, f.firstDue(due, 2*i+1, best))
}
