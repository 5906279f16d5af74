package search

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// These methods are for callers that read tasks in their own order.

// Judge judges a task that has been read whole.
func (f *Filter) Judge(task *rows.Found, c Clock) (Verdict, error) {
	e, err := rows.EntryOf(task)
	if err != nil {
		return Miss, err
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
