package journal

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// receiveSignal copies the first signal that a wait is for into its entry, and reports whether there was one.
func (r *Run) receiveSignal(s *entry) bool {
	var first *entry
	for _, name := range signalsOf(&s.Step) {
		if signal := r.named(name, true); signal != nil && (first == nil || signal.Number < first.Number) {
			first = signal
		}
	}
	if first != nil {
		s.Signal = first.Name
		s.Value = first.Value
	}
	return first != nil
}

// discardSignalOf discards the signal that a step has received, if any.
func (r *Run) discardSignalOf(s *entry) {
	if s.Type != rows.StepReceive {
		return
	}
	if signal := r.named(s.Signal, true); signal != nil {
		r.discard(signal)
	}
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
	case old != nil && sameValue(old.Value, value):
		return &v1.SignalTaskResponse{AlreadySent: true}, nil
	case r.task.Gone:
		return nil, nil
	case old != nil:
		return nil, refusal(reason.SignalExists, "task %s has already got it with another value, and each name holds only one; for several values, send messages; "+
			"to replace a value that the handler cannot read, redrive the task from the step that received it, or from an earlier one with --discard-received", r.task.ID)
	}
	if why := r.full(1, len(value)); why != "" {
		return nil, refusal(reason.InvalidStep, "%s", why)
	}
	r.endDueWaits()
	s := r.append(name, rows.StepSignal)
	s.Value = value
	r.save(s, rows.StepCompleted)
	r.edit.Signals++
	received := false
	for _, wait := range r.waitsOf(rows.StepReceive) {
		if slices.Contains(signalsOf(&wait.Step), name) {
			r.resolve(wait)
			received = true
		}
	}
	own := r.named(name, false)
	late := !received && own != nil && own.Type == rows.StepReceive && own.Signal == "" &&
		(own.State == rows.StepCompleted || own.State == rows.StepAbandoned)
	return &v1.SignalTaskResponse{Received: received, Late: late}, nil
}

// sameValue compares encrypted values by their digests, since their bytes differ each time.
func sameValue(a, b rows.PackedValue) bool {
	return a == b || (a != "" && b != "" && envelope.ShareDigest(a.Unpack().Bytes, b.Unpack().Bytes))
}
