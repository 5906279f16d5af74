package journal

import (
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// eraseChild removes the copies of what a child has returned, or has failed with. A task that has yet to end then finds it cancelled.
func (r *Run) eraseChild(child *entry) {
	child.Erase()
	erased := rows.ErrorParts{Type: api.ErrorCancelled, Message: "it was erased"}
	s := r.step(child.Gather)
	if child.Type == rows.StepAdd || s == nil {
		r.save(child, child.State)
		return
	}
	child.Error = erased
	r.edit.Progressed = true
	r.settle(s, child, rows.StepFailed)
	switch {
	case s.State == rows.StepFailed && s.Task.ID == child.Task.ID:
		s.Task = child.Task
		s.Error = erased
		r.save(s, s.State)
	case s.State == rows.StepCompleted && !s.IgnoreFailures && !r.task.Gone:
		// A replay must not take the missing result for the child's. The step keeps its place in the order.
		order := s.replay.Order
		r.gathered(s)
		s.replay.Order = order
		r.state.Order--
	default:
		r.save(s, s.State)
		if !r.task.Gone {
			r.resolve(s)
		}
	}
}
