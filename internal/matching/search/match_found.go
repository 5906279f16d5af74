package search

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// These methods are for callers that read tasks in their own order.

// Matches reports whether a task that has been read whole matches.
func (f *Filter) Matches(task *rows.Found, c Clock) (bool, error) {
	e, err := rows.EntryOf(task)
	if err != nil {
		return false, err
	}
	return f.match(e, c)
}

// OnlyDead reports whether all matches are dead.
func (f *Filter) OnlyDead() bool { return f.sources() == rows.Sources{Dead: true} }

// OnlyDeferred reports whether no match can have its body in the backlog.
func (f *Filter) OnlyDeferred() bool {
	// A body stays there during the first attempt, and until that has ended the task has no error.
	s := f.sources()
	return !s.Fresh && (!s.Leased || f.needsError() && !f.DeadLetters || f.AttemptsFrom > 1)
}
