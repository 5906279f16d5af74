package lookups

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// Table has the changes during the lookups that are under way. Its maps are by sequence number. The zero value is ready to use.
type Table struct {
	open int    // lookups under way
	last uint64 // the number of the newest one
	// touched has each task that has changed, with the value of last at that time.
	touched map[uint64]uint64
	// erased has those of them that have ended, and admitted those whose last change was to get a slot of their key.
	erased   map[uint64]bool
	admitted map[uint64]admission
}

// admission says where a held task has gone when it got a slot of its key.
type admission struct {
	before  uint64 // the task's entry in touched until then, or 0
	loc     rows.Location
	fairKey string
}

// Begin begins a lookup, and returns its number. End must follow.
func (t *Table) Begin() uint64 {
	if t.open == 0 {
		t.touched = map[uint64]uint64{}
	}
	t.open++
	return t.Renew()
}

// Renew returns a number for ChangedSince that covers only the changes from now on. A lookup must be under way.
func (t *Table) Renew() uint64 {
	t.last++
	return t.last
}

// End ends a lookup.
func (t *Table) End() {
	t.open--
	if t.open == 0 {
		*t = Table{last: t.last}
	}
}

// Touch records that a task has changed.
func (t *Table) Touch(seq uint64) {
	if t.open > 0 {
		t.touched[seq] = t.last
		delete(t.admitted, seq)
	}
}

// LastChange returns the number of the newest lookup that has missed a change of a task, or 0.
func (t *Table) LastChange(seq uint64) uint64 { return t.touched[seq] }

// ChangedSince reports whether a task has changed since a lookup began.
func (t *Table) ChangedSince(look, seq uint64) bool {
	// Only changes since this very lookup count. With another long lookup under way, the map also has older ones, and a
	// caller who is sent back for each of these might never finish.
	n, touched := t.touched[seq]
	return touched && n >= look
}

// Erase records that a task has ended.
func (t *Table) Erase(seq uint64) {
	if t.open == 0 {
		return
	}
	if t.erased == nil {
		t.erased = map[uint64]bool{}
	}
	t.erased[seq] = true
}

// Erased reports whether a task has ended during the lookups.
func (t *Table) Erased(seq uint64) bool { return t.erased[seq] }

// Admit records that a held task has joined the backlog. before is what LastChange said until then.
func (t *Table) Admit(seq, before uint64, loc rows.Location, fairKey []byte) {
	if t.open == 0 {
		return
	}
	if t.admitted == nil {
		t.admitted = map[uint64]admission{}
	}
	t.admitted[seq] = admission{before, loc, string(fairKey)}
}

// FollowAdmission brings a found task up to date if its admission is its only change since a lookup began, and reports
// whether that is so. Beside a fast worker, every lookup misses one for each key, and a move that looked again would
// never get past it.
func (t *Table) FollowAdmission(look uint64, found *rows.StoredTask) bool {
	a, ok := t.admitted[found.Seq]
	if !ok || a.before >= look {
		return false
	}
	found.State = rows.StoredFresh
	found.Loc = a.loc
	found.Key = a.fairKey
	found.Held = rows.Held{}
	return true
}
