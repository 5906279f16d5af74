package rows

import "encoding/binary"

// Spared counts the waiting tasks that an operator has put into a queue that drops its oldest. They do not count towards its
// limit, so that no such action costs a task. Without the count, a redrive into a full queue would drop either the redriven
// tasks or the backlog. The tasks carry no mark, since it would have to follow them through every state.
type Spared struct {
	// Returned tasks were redriven or released. Their sequence numbers are below Before, and tasks there are dropped last.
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
func (m *Meta) Droppable() int64 { return max(m.Counts.Waiting()-m.Spared.Returned-m.Spared.Moved, 0) }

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
