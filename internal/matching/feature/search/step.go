package search

import (
	"cmp"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// StepEffort bounds the work of a step, in the units of rows.Progress. It keeps a step to a few milliseconds, so that
// other work of the node does not wait for it, and no view of the store stays open for long.
const StepEffort = 10_000

// Step is one step of a search in a partition.
type Step struct {
	Filter  Filter
	Clock   Clock
	From    rows.Cursor
	Reverse bool
	// MaxTasks limits the tasks that it examines. With 0, only StepEffort limits it.
	MaxTasks int
	// MaxEffort makes the step shorter than StepEffort, unless it is 0.
	MaxEffort int
	// Unreadable, unless it is nil, is called for each task with that verdict. The next step begins behind it.
	Unreadable func(*rows.Entry)
}

// Run calls found for each task that matches, with its state and its head read. If found returns false, the step ends
// before that task, and the next step begins with it. The entry is valid during found. m is the partition's meta row in
// the same view.
func (s *Step) Run(v rows.View, m *rows.Meta, found func(*rows.Entry) (bool, error)) (rows.Progress, error) {
	filter := s.Filter
	filter.DeadLetters = m.FirstLetter != 0
	w := rows.Walk{Sources: filter.sources(), From: s.From, Reverse: s.Reverse, MaxTasks: cmp.Or(max(s.MaxTasks, 0), math.MaxInt), MaxEffort: StepEffort}
	if s.MaxEffort > 0 {
		w.MaxEffort = min(s.MaxEffort, StepEffort)
	}
	return w.Run(v, m, func(e *rows.Entry) (bool, error) {
		verdict, err := filter.match(e, s.Clock)
		switch {
		case err != nil:
			return true, err
		case verdict == Match:
			if err := e.ReadKept(); err != nil {
				return true, err
			}
			return found(e)
		case verdict == Unreadable && s.Unreadable != nil:
			s.Unreadable(e)
		}
		return true, nil
	})
}
