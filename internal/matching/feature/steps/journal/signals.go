package journal

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// receiveSignal copies the first signal that a wait is for into its entry, and reports whether there was one.
func (r *Run) receiveSignal(s *entry) bool {
	answer := r.answerTo(s)
	var first *entry
	for _, name := range s.signals() {
		if signal := r.named(name, true); signal != nil && (first == nil || signal.Number < first.Number) {
			first = signal
		}
	}
	if answer != nil && first != nil {
		r.warn(fmt.Sprintf("step %q has got both an answer and a signal by name, and has received the earlier one", s.Name))
	}
	if answer != nil && (first == nil || answer.Number < first.Number) {
		first = answer
	}
	if first != nil {
		s.Signal = cmp.Or(first.Signal, first.Name)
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

// signals returns the names that a wait is for. One that was abandoned before it began has none stored.
func (s *entry) signals() []string {
	if s.Signals == "" {
		return []string{s.Name}
	}
	return rows.SplitLines(s.Signals)
}

func (s *entry) awaits(name string) bool { return slices.Contains(s.signals(), name) }

// took reports whether a wait has ended with a signal. One of the same name may have been sent to its address instead.
func (s *entry) took(name string, value rows.PackedValue) bool {
	return s.State == rows.StepCompleted && s.Signal == name && s.Value == value
}

// Signal stores a signal. For a task that has ended, it returns nil, unless the signal had arrived before.
func (r *Run) Signal(name string, v *v1.Value) (*v1.SignalTaskResponse, error) {
	value := packSignal(v)
	switch old := r.named(name, true); {
	case old != nil && sameValue(old.Value, value):
		told := r.retell(old)
		told.AlreadySent = true
		return told, nil
	case r.task.Gone:
		return nil, nil
	case old != nil:
		return nil, refusal(reason.SignalExists, "task %s has already got it with another value, and each name holds only one; for several values, send messages; "+
			"to replace a value that the handler cannot read, redrive the task from the step that received it, or from an earlier one with --discard-received", r.task.ID)
	}
	r.endDueWaits()
	if _, err := r.storeSignal(name, value); err != nil {
		return nil, err
	}
	var told *v1.SignalTaskResponse
	for wait := range r.openWaitsFor(rows.StepReceive, name) {
		r.resolve(wait)
		told = cmp.Or(told, receivedBy(wait))
	}
	if told == nil {
		told = &v1.SignalTaskResponse{Late: len(r.waitsForSignal(name)) > 0}
	}
	return told, nil
}

// packSignal removes the white space of JSON, in which senders differ.
func packSignal(v *v1.Value) rows.PackedValue {
	if compact := new(bytes.Buffer); v.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_JSON && json.Compact(compact, v.Payload) == nil {
		v = &v1.Value{Payload: compact.Bytes(), PayloadFormat: v.PayloadFormat}
	}
	return convert.Value(v).Pack()
}

func (r *Run) storeSignal(name string, value rows.PackedValue) (*entry, error) {
	if why := r.full(1, len(value)); why != "" {
		return nil, refusal(reason.InvalidStep, "%s", why)
	}
	s := r.append(name, rows.StepSignal)
	s.Value = value
	r.save(s, rows.StepCompleted)
	r.edit.Signals++
	return s, nil
}

func receivedBy(wait *entry) *v1.SignalTaskResponse {
	return &v1.SignalTaskResponse{Received: true, Contested: unlessZero(wait.call.Contested)}
}

// retell says what has become of a signal that has arrived earlier.
func (r *Run) retell(signal *entry) *v1.SignalTaskResponse {
	waits := r.waitsForSignal(signal.Name)
	for _, wait := range waits {
		if wait.took(signal.Name, signal.Value) {
			return receivedBy(wait)
		}
	}
	return &v1.SignalTaskResponse{Late: len(waits) > 0}
}

// waitsForSignal returns those that have begun, open or not. One that a redrive has reopened has yet to begin again.
func (r *Run) waitsForSignal(name string) []*entry {
	return slices.DeleteFunc(r.current(), func(s *entry) bool {
		return s.Type != rows.StepReceive || s.State == rows.StepRetrying || !s.awaits(name)
	})
}

// sameValue compares encrypted values by their digests, since their bytes differ each time.
func sameValue(a, b rows.PackedValue) bool {
	return a == b || (a != "" && b != "" && envelope.ShareDigest(a.Unpack().Bytes, b.Unpack().Bytes))
}
