package journal

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/stepkey"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// An answer is a signal that was sent to the address of a wait. Its entry has the name of the signal in Signal, and as its own name
// the wait's key and identity on two lines, which no other signal can have. The key has the epoch in it, so no wait of a later epoch
// finds the entry.

func answerName(key, identity string) string { return key + "\n" + identity }

func (s *entry) isAnswer() bool { return s.Type == rows.StepSignal && s.Signal != "" }

// addressee returns the identity of the wait that an answer is for.
func addressee(answer *rows.Step) string {
	_, identity, _ := strings.Cut(answer.Name, "\n")
	return identity
}

func (s *entry) identity() string { return cmp.Or(s.call.FormerName, s.Name) }

func (r *Run) keyOf(s *entry) string { return stepkey.Key(r.task.ID, s.Epoch, s.identity()) }

// identified returns the step with an identity, or nil.
func (r *Run) identified(identity string) *entry {
	if s := r.named(identity, false); s != nil {
		return s
	}
	for _, s := range r.current() {
		if s.call.FormerName == identity {
			return s
		}
	}
	return nil
}

// answerTo returns the answer that a wait can receive, or nil.
func (r *Run) answerTo(s *entry) *entry {
	answer := r.named(answerName(r.keyOf(s), s.identity()), true)
	if answer != nil && !s.awaits(answer.Signal) { // It has come before the wait, so its sender could not be told.
		r.warn(fmt.Sprintf("step %q does not wait for the signal %q that was sent to its address", s.Name, answer.Signal))
		r.discard(answer)
		return nil
	}
	return answer
}

// Answer sends a signal to one wait. It stores nothing if that can no longer receive it.
func (r *Run) Answer(to stepkey.Address, v *v1.Value) (*v1.SignalTaskResponse, error) {
	r.OldFormat = false // The frontend has checked the level.
	name := answerName(to.Key, to.Identity)
	value := packSignal(v)
	wait, current := r.addressed(to)
	if old := r.named(name, true); old != nil && !current { // A redrive has undone it.
		return &v1.SignalTaskResponse{AlreadySent: old.Signal == to.Signal && sameValue(old.Value, value), Late: true}, nil
	} else if old != nil || (!current && r.wasSent(name)) {
		return r.answerAgain(to, value, old, wait)
	}
	if wait != nil && wait.Type != rows.StepReceive {
		return nil, refusal(reason.InvalidStep, "step %q is recorded as %v, and only a wait for a signal has an address", wait.Name, v1.StepType(wait.Type))
	}
	if r.task.Gone || !current {
		return &v1.SignalTaskResponse{Late: true}, nil
	}
	r.endDueWaits()
	open := wait != nil && wait.State == rows.StepWaiting && !r.abandonIfLost(wait)
	switch {
	case open && !wait.awaits(to.Signal):
		return nil, refusal(reason.InvalidStep, "step %q waits for %q; name one of these in its address", wait.Name, wait.signals())
	case wait != nil && !open && wait.State != rows.StepRetrying:
		return &v1.SignalTaskResponse{Late: true}, nil
	}
	answer, err := r.storeSignal(name, value)
	if err != nil {
		return nil, err
	}
	answer.Signal = to.Signal
	r.rememberSent(name)
	r.rememberSent(answerContent(to, value))
	if !open {
		return &v1.SignalTaskResponse{}, nil
	}
	r.resolve(wait)
	return receivedBy(wait), nil
}

// addressed returns the step that has an address, or nil, and reports whether it has it or will have it once it begins.
func (r *Run) addressed(to stepkey.Address) (s *entry, current bool) {
	s = r.identified(to.Identity)
	if s == nil {
		return nil, to.Key == stepkey.Key(r.task.ID, r.head.Epoch, to.Identity)
	}
	if to.Key != r.keyOf(s) {
		return nil, false
	}
	return s, true
}

// answerAgain tells a sender what has become of the first answer. Its entry is nil after a continuation. The sender may be repeating
// a call whose response it has lost, and must not hear that an approval was late which has been carried out.
func (r *Run) answerAgain(to stepkey.Address, value rows.PackedValue, old, wait *entry) (*v1.SignalTaskResponse, error) {
	same := r.wasSent(answerContent(to, value)) || (old != nil && old.Signal == to.Signal && sameValue(old.Value, value))
	if !same {
		return nil, refusal(reason.SignalExists, "that wait of task %s has already got another answer, and takes only one", r.task.ID)
	}
	told := &v1.SignalTaskResponse{}
	switch {
	case old == nil, wait == nil, wait.State == rows.StepRetrying:
	case wait.took(old.Signal, old.Value):
		told = receivedBy(wait)
	default:
		told.Late = true
	}
	told.AlreadySent = true
	return told, nil
}

// answerContent is equal for equal answers to one wait.
func answerContent(to stepkey.Address, value rows.PackedValue) string {
	if v := value.Unpack(); v != nil {
		if e, ok := envelope.Parse(v.Bytes); ok && len(e.Digests) > 0 {
			value = rows.PackedValue(e.Digests[0])
		}
	}
	return answerName(to.Key, to.Identity) + "\n" + to.Signal + "\n" + string(value)
}
