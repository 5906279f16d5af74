package journal

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// deadline returns when a wait ends at the latest. An operator may have rescheduled the task while it was suspended.
func (r *Run) deadline(s *rows.Step) int64 {
	if h := &r.task.Held; h.Reasons&rows.HeldByWait != 0 && s.Number == r.head.Waiting {
		return h.Chore(s.Seq).At
	}
	return s.Deadline
}

// resolve ends a wait if it is over. s may be nil, or any other entry.
func (r *Run) resolve(s *entry) {
	if s == nil || s.State != rows.StepWaiting {
		return
	}
	s.Deadline = r.deadline(&s.Step)
	switch signal := r.firstSignal(s); {
	case signal != nil:
		s.Signal, s.Value = signal.Name, signal.Value
		r.save(s, rows.StepCompleted)
	case s.Type == rows.StepGather && s.Ended >= s.Children:
		r.gathered(s)
	case r.Time < s.Deadline:
		return
	case s.Type == rows.StepGather:
		r.giveUp(s)
	default:
		r.save(s, rows.StepCompleted)
	}
	if s.Number == r.head.Waiting {
		r.head.Waiting, r.edit.WaitUntil = 0, new(int64(0))
		r.edit.Resume = r.edit.Resume || r.task.Held.Reasons&rows.HeldByWait != 0
	}
}

// firstSignal returns the signal that ends a wait, or nil.
func (r *Run) firstSignal(s *entry) (first *entry) {
	for _, name := range signalsOf(&s.Step) {
		if signal := r.named(name, true); signal != nil && (first == nil || signal.Number < first.Number) {
			first = signal
		}
	}
	return first
}

func signalsOf(s *rows.Step) []string {
	if s.Signals == "" {
		return nil
	}
	return strings.Split(s.Signals, "\n")
}

// Signal stores a signal. For a task that has ended, it returns nil, unless the signal had arrived before.
func (r *Run) Signal(name string, v *v1.Value) (*v1.SignalTaskResponse, error) {
	// Senders differ in their white space.
	if compact := new(bytes.Buffer); v.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_JSON && json.Compact(compact, v.Payload) == nil {
		v = &v1.Value{Payload: compact.Bytes(), PayloadFormat: v.PayloadFormat}
	}
	value := convert.Value(v).Pack()
	switch old := r.named(name, true); {
	case old != nil && old.Value == value:
		return &v1.SignalTaskResponse{AlreadySent: true}, nil
	case r.task.Gone:
		return nil, nil
	case old != nil:
		return nil, refusal(reason.SignalExists, "task %s has already got it with another value, and each name holds only one; "+
			"if the handler has failed of that value, redrive the task from the step that received it", r.task.ID)
	}
	if why := r.full(1, len(value)); why != "" {
		return nil, refusal(reason.InvalidStep, "%s", why)
	}
	// If the deadline has passed, the signal is late even though no chore has said so yet.
	wait := r.step(r.head.Waiting)
	r.resolve(wait)
	s := r.append(name, rows.StepSignal)
	s.Value = value
	r.save(s, rows.StepCompleted)
	r.edit.Signals++
	r.resolve(wait)
	received, own := wait != nil && wait.Signal == name, r.named(name, false)
	late := !received && own != nil && own.Type == rows.StepReceive && own.State == rows.StepCompleted && own.Signal == ""
	return &v1.SignalTaskResponse{Received: received, Late: late}, nil
}
