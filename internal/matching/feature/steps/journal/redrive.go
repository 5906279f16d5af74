package journal

import (
	"cmp"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// reopens reports whether a step has failed, and no step has followed that.
func (r *Run) reopens(s *entry) bool {
	return s.State == rows.StepFailed && s.Type.Called() && s.Advances == r.head.Advances
}

// rewind prepares the journal of a task that was redriven.
func (r *Run) rewind() {
	if from := (&rows.RewindTo{Seq: r.task.Seq}); r.get(from) {
		r.delete(from)
		if first := r.named(from.Name, false); first != nil {
			r.discardFrom(first)
			return
		}
	}
	all := r.current()
	firstFailure := r.state.Order
	for _, s := range all {
		if r.reopens(s) {
			firstFailure = min(firstFailure, s.replay.Order)
			r.reopen(s)
		}
	}
	r.reopenAbandoned(all, firstFailure)
	r.head.Failed = false
}

func (r *Run) reopen(s *entry) {
	s.replay = rows.Replay{Digest: s.replay.Digest}
	s.call = rows.Call{FormerName: s.call.FormerName}
	r.save(s, rows.StepRetrying)
}

// reopenAbandoned reopens the steps that were abandoned after an outcome that is being undone, and so perhaps because of it.
func (r *Run) reopenAbandoned(entries []*entry, after int32) {
	for _, s := range entries {
		switch {
		case s.State != rows.StepAbandoned || s.replay.Order <= after:
		case s.Attempts == 0:
			r.discard(s)
		default:
			r.reopen(s)
		}
	}
}

// RedriveFrom runs a dead, retrying or suspended task again without a step and the later ones.
// If receiver names one of them, its message or signal is discarded.
func (r *Run) RedriveFrom(name, receiver string) (*v1.RedriveFromStepResponse, error) {
	dead := r.task.State == rows.StoredDead
	if !r.task.CanRewind() {
		return nil, refusal(reason.TaskNotDead, "task %s is neither dead, suspended nor waiting for a retry", r.task.ID)
	}
	first := r.named(name, false)
	if first == nil {
		return nil, refusal(reason.StepNotFound, "task %s has no such step", r.task.ID)
	}
	if receiver != "" {
		// If the task has recovered, a repeated request would discard the next, valid message.
		if !dead && r.task.State != rows.StoredScheduled {
			return nil, refusal(reason.TaskNotDead, "task %s is neither dead nor waiting for a retry, so nothing was discarded", r.task.ID)
		}
		s := r.named(receiver, false)
		if s == nil || s.Number < first.Number || s.State != rows.StepCompleted || s.Signal == "" || s.Type == rows.StepFinish {
			return nil, refusal(reason.StepNotFound, "from that step on, task %s has no step %q that has received a message or a signal", r.task.ID, receiver)
		}
		s.replay.Message = 0 // so that it is not returned
		r.discardSignalOf(s)
	}
	told := r.discardFrom(first)
	r.edit.Redrive = dead
	r.edit.Resume = !dead
	if r.task.State == rows.StoredScheduled {
		r.edit.Task.Held = rows.Held{Attempt: r.task.Attempt, LastError: r.task.LastError}
	}
	return told, nil
}

// RedriveOnly runs a dead task again, and lets it try a step whose failure stands.
func (r *Run) RedriveOnly(name string) error {
	s := r.named(name, false)
	switch {
	case r.task.State != rows.StoredDead:
		return refusal(reason.TaskNotDead, "task %s is not dead", r.task.ID)
	case s == nil || s.State != rows.StepFailed:
		return refusal(reason.StepNotFound, "task %s has no failed step of that name", r.task.ID)
	}
	r.reopenAbandoned(r.current(), s.replay.Order)
	r.reopen(s)
	r.edit.Redrive = true
	return nil
}

func (r *Run) discardFrom(first *entry) *v1.RedriveFromStepResponse {
	var discarded int32
	later := slices.DeleteFunc(r.between(first.Number, rows.SeqEnd), func(s *entry) bool { return s.Type.Sent() })
	r.cancel(later)
	for _, s := range later {
		r.discard(s)
		if s.Type.Called() {
			discarded++
		}
	}
	if first.replay.Order > 0 {
		r.discardLostWaits(r.between(r.state.First, first.Number), first.replay.Order)
		r.reopenAbandoned(r.between(r.state.First, first.Number), first.replay.Order)
	}
	r.discardIdleMarkers(r.between(r.state.First, first.Number))
	// Otherwise a wrong signal could never be corrected.
	r.discardSignalOf(first)
	for _, s := range later {
		r.returnMessage(s)
	}
	r.head.Epoch++
	r.head.Advances++ // Earlier failures stay, since they have led to this step.
	r.head.Failed = false
	r.noteFailure("")
	r.warnOfKeptSignals(later)
	r.voidAnswers()
	return &v1.RedriveFromStepResponse{Discarded: discarded, Warnings: r.news}
}

// discardLostWaits lets the waits begin anew that were still open at an outcome, unless they have received something. With their old
// deadlines, they would win at once against the step to which they have lost. A handler that fails may not have abandoned them.
func (r *Run) discardLostWaits(entries []*entry, after int32) {
	for _, s := range entries {
		timed := s.Type == rows.StepSleep || s.Type == rows.StepReceive || s.Type == rows.StepNextMessage
		wasOpen := s.State == rows.StepWaiting || s.replay.Order > after
		if timed && wasOpen && s.Signal == "" {
			r.discard(s)
		}
	}
}

// latePrefix begins the name of an SDK's marker for a late call; see docs/reference/protocol-steps.md.
const latePrefix = "switchyard:late "

// discardIdleMarkers discards the markers that no step follows any more, so that their races are open again.
func (r *Run) discardIdleMarkers(kept []*entry) {
	for _, s := range slices.Backward(kept) {
		if s.Type.Called() && s.State != rows.StepAbandoned {
			return
		}
		if s.State == rows.StepAbandoned && strings.HasPrefix(s.Name, latePrefix) {
			r.discard(s)
		}
	}
}

// standingFailure returns the step of whose error a task has died, if a redrive would only bring that error again. If the worker
// has blamed no step, it returns the first failure that a redrive would leave as caught, since a handler may have reworded its error.
func (r *Run) standingFailure() (standing, caught *string) {
	last, _, err := rows.LastAttempt(r.View, r.UID, &r.task.StoredTask)
	r.err = cmp.Or(r.err, err)
	blamed, told := last.FailedStep()
	for _, s := range r.current() {
		if s.State != rows.StepFailed || !s.Type.Called() {
			continue
		}
		retried := r.reopens(s) && !slices.ContainsFunc(r.childrenOf(s), resultDidNotFit)
		switch {
		// Workers before 0.6 do not name the step, and the text may as well be that of this one.
		case retried && !told:
			return nil, nil
		case retried:
		case told && blamed == "":
			caught = cmp.Or(caught, &s.Name)
		case told && blamed == s.Name, !told && !last.Expired && r.lastErrorQuotes(s):
			standing = &s.Name
		}
	}
	return standing, caught
}

// lastErrorQuotes reports whether the error of the task's last attempt contains the message of a failed step.
func (r *Run) lastErrorQuotes(s *entry) bool {
	message, _, _ := strings.Cut(s.Error.Message, "\n")
	text := cmp.Or(message, s.Error.Type)
	return text != "" && strings.Contains(r.task.LastError, text[:min(len(text), comparedBytes)])
}

// comparedBytes is less than what stays of the beginning of a long error.
const comparedBytes = 200
