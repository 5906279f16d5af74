package rows

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// OldestWaiting returns up to limit waiting tasks in the order in which they are dropped: the oldest first, but those that
// may be Spared.Returned last. Tasks that are held Aside are left out if m counts them. m is the meta row in
// the same view.
func OldestWaiting(v View, m *Meta, limit int) ([]StoredTask, error) {
	if limit = int(min(int64(limit), m.Droppable())); limit == 0 {
		return nil, nil
	}
	tasks, err := oldestFrom(v, m, m.Spared.Before, limit)
	if err != nil || len(tasks) == limit || m.Spared.Before == 0 {
		return tasks, err
	}
	// Tasks that are not spared can be just as old, and the limit has to hold for them too.
	old, err := oldestFrom(v, m, 0, limit)
	old = slices.DeleteFunc(old, func(t StoredTask) bool { return t.State == StoredFresh || t.Seq >= m.Spared.Before })
	tasks = append(tasks, old...)
	return tasks[:min(len(tasks), limit)], err
}

// oldestFrom leaves out the held and scheduled tasks below a sequence number. Of the fresh ones it considers only the front
// of each priority, which has the oldest unless fairness or a key has reordered them.
func oldestFrom(v View, m *Meta, from uint64, limit int) (tasks []StoredTask, err error) {
	replaced := func(t StoredTask) bool { return t.Constraints.GetUnique() != "" && t.Constraints.Replaced != 0 }
	if tasks, err = firstFrom(v, m, from, limit); err != nil || !slices.ContainsFunc(tasks, replaced) {
		return tasks, err
	}
	// A task is as old as its content, so some behind the first may be older.
	tasks, err = firstFrom(v, m, from, limit+replacedAhead)
	age := func(t StoredTask) uint64 {
		if replaced(t) {
			return t.Constraints.Replaced
		}
		return t.Seq
	}
	slices.SortStableFunc(tasks, func(a, b StoredTask) int { return cmp.Compare(age(a), age(b)) })
	return tasks[:min(len(tasks), limit)], err
}

// replacedAhead is how many tasks with newer content a drop looks past.
const replacedAhead = 32

func firstFrom(v View, m *Meta, from uint64, limit int) (tasks []StoredTask, err error) {
	// No index orders all waiting tasks by age. Any priority or state may have all of the oldest, so each is read up to
	// the limit and the results are merged.
	read := func(m *Meta, sources Sources) {
		found, _, bad := Selection{Sources: sources, From: from, Before: m.NextSeq, Limit: limit, SkipBlocked: m.Tagged}.Read(v, m)
		tasks, err = append(tasks, Stored(found)...), cmp.Or(err, bad)
	}
	for p := range m.Priorities {
		only := *m
		clear(only.Priorities[:])
		only.Priorities[p] = m.Priorities[p]
		read(&only, Sources{Fresh: true})
	}
	read(m, Sources{Held: m.Counts.Held > m.Blocked, Scheduled: true})
	// Unlike times, sequence numbers have no ties and survive a step of the clock.
	slices.SortFunc(tasks, func(a, b StoredTask) int { return cmp.Compare(a.Seq, b.Seq) })
	return tasks[:min(len(tasks), limit)], err
}

// Spared counts the waiting tasks that an operator has put into a queue that drops its oldest. They do not count towards its
// limit, so that no such action costs a task. Without the count, a redrive into a full queue would drop either the redriven
// tasks or the backlog. The tasks carry no mark, since it would have to follow them through every state.
type Spared struct {
	// Returned tasks were redriven or released, or have stopped waiting for their parents. Their sequence numbers are below
	// Before, and tasks there are dropped last.
	Returned int64
	Before   uint64
	// Moved tasks have come from another queue. They are new here, so their age protects them.
	Moved int64
}

// Return counts a task that has been redriven or released.
func (s *Spared) Return(seq uint64) { s.Returned, s.Before = s.Returned+1, max(s.Before, seq+1) }

// Leave must be called for every task that stops waiting without being dropped. It reports whether the task counts as
// spared. A false positive drops nothing, because the spared task takes over the freed place.
func (s *Spared) Leave(seq uint64) bool {
	switch {
	case seq < s.Before:
		if s.Returned--; s.Returned == 0 {
			s.Before = 0
		}
	case s.Moved > 0:
		s.Moved--
	default:
		return false
	}
	return true
}

// Droppable returns the number of tasks that count towards the limit of a queue that drops its oldest.
func (m *Meta) Droppable() int64 { return max(m.Length()-m.Spared.Returned-m.Spared.Moved, 0) }

// append appends nothing if no task is spared. Otherwise it begins with 0, which FirstLetter never does.
func (s Spared) append(b []byte) []byte {
	if s == (Spared{}) {
		return b
	}
	return s.appendCounts(append(b, 0))
}

func (s Spared) appendCounts(b []byte) []byte {
	return binary.AppendVarint(binary.AppendUvarint(binary.AppendVarint(b, s.Returned), s.Before), s.Moved)
}

// read reports whether what it has found, if anything, is valid.
func (s *Spared) read(r *Reader) bool {
	if len(r.Rest) == 0 || r.Rest[0] != 0 {
		return true
	}
	r.Byte()
	return s.readCounts(r)
}

func (s *Spared) readCounts(r *Reader) bool {
	s.Returned, s.Before, s.Moved = r.varint(), r.uvarint(), r.varint()
	return *s != Spared{} && s.Returned >= 0 && s.Moved >= 0 && (s.Returned == 0) == (s.Before == 0)
}
