package journal

import (
	"iter"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A handler abandons the losers of a race only when it runs, which can be long after the race was decided. Senders must not be told
// meanwhile that such a wait has received their values.

// openWaitsFor yields the open waits for a signal or a message, the oldest first. It abandons those that have lost to a rival.
func (r *Run) openWaitsFor(kind rows.StepType, name string) iter.Seq[*entry] {
	return func(yield func(*entry) bool) {
		for _, s := range r.waitsOf(kind) {
			if s.awaits(name) && !r.abandonIfLost(s) && !yield(s) {
				return
			}
		}
	}
}

// abandonIfLost does for an open wait what its handler would do next, and reports whether it has lost.
func (r *Run) abandonIfLost(s *entry) bool {
	lost := slices.ContainsFunc(rows.SplitLines(s.call.Rivals), func(name string) bool {
		rival := r.named(name, false)
		return rival != nil && (rival.State == rows.StepCompleted || rival.State == rows.StepFailed)
	})
	if lost {
		s.replay.Elapsed = max(r.Wall-s.StartedAt, 0)
		r.save(s, rows.StepAbandoned)
	}
	return lost
}

// noteContest keeps track of the races that a worker has not declared. A step is about to get a state.
func (r *Run) noteContest(s *entry, state rows.StepState) {
	if (state != rows.StepCompleted && state != rows.StepFailed) || r.Level < feature.Sixth {
		return
	}
	s.call.Contested = s.Type == rows.StepReceive && s.Signal != "" && s.Number <= r.marks.Overtaken
	if len(r.waits) > 0 {
		r.marks.Overtaken = r.head.Last
	}
}
