package search

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// State is the state of a task as users see it. The numbers are those of TaskState in the API.
type State uint8

// The states.
const (
	Delayed State = iota + 1
	Ready
	Leased
	Retrying
	Dead
	Completed
	Cancelled
	Expired
	Held
	Moved
	Superseded
)

// States is a set of states.
type States uint16

// Present are the states of tasks that have not ended, and Ended the others.
const (
	Present States = 1<<Delayed | 1<<Ready | 1<<Leased | 1<<Retrying | 1<<Dead | 1<<Held
	Ended   States = 1<<Completed | 1<<Cancelled | 1<<Expired | 1<<Moved | 1<<Superseded
)

// Has reports whether a state is in the set.
func (s States) Has(state State) bool { return s&(1<<state) != 0 }

// Clock is the time at which states are evaluated.
type Clock struct {
	Now   int64 // unix nanoseconds
	Drift int64 // how far that is ahead of the partition's own clock; see rows.WallTime
}

// StateOf returns the state of a task. It depends on the time, because a timer that is due makes its task ready.
func StateOf(f *rows.Found, c Clock) State {
	if f.Gone {
		switch f.Ended {
		case rows.EndingCancelled:
			return Cancelled
		case rows.EndingMoved:
			return Moved
		case rows.EndingSuperseded:
			return Superseded
		case rows.EndingExpired:
			return Expired
		}
		return Completed
	}
	switch f.State {
	case rows.StoredLeased:
		return Leased
	case rows.StoredHeld:
		return Held
	case rows.StoredDead:
		return Dead
	case rows.StoredScheduled:
		if rows.WallTime(f.At, c.Drift) <= c.Now {
			return Ready
		}
		if f.Attempt > 0 {
			return Retrying
		}
		return Delayed
	}
	return Ready
}
