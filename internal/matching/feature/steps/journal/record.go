package journal

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Record is a worker's report of a step, which the frontend has checked and completed.
type Record = v1.RecordStepsRequest_Record

type result = v1.RecordStepsResponse_Result

// Record stores a step of a leased task. Its errors leave the naming of the step to the frontend.
func (r *Run) Record(req *Record) (*result, error) {
	if req.GetJournalVersion() >= api.JournalParallel {
		return r.recordParallel(req)
	}
	step, err := r.recordStep(req)
	if err != nil {
		return nil, err
	}
	if step.GetState() == v1.StepState_STEP_STATE_WAITING {
		r.suspendAt(r.named(req.GetName(), false))
	}
	return &result{Step: step, Attempt: r.lease.Attempt}, nil
}

// recordParallel is Record for a worker that can have several open waits.
func (r *Run) recordParallel(req *Record) (*result, error) {
	r.OldFormat = false // The frontend has checked the level.
	r.edit.WaitUntil = new(int64(0))
	if req.GetType() == v1.StepType_STEP_TYPE_CONTINUE {
		if err := r.continueAsNew(req); err != nil {
			return nil, err
		}
		return &result{Attempt: r.lease.Attempt, Warning: r.newWarning()}, nil
	}
	if err := r.CheckLease(); err != nil {
		return nil, err
	}
	r.Refresh()
	step, err := r.recordCall(req)
	if err != nil {
		return nil, err
	}
	if req.SuspendAfter != nil {
		r.suspendAfter(req.GetSuspendAfter())
	}
	return &result{Step: step, Attempt: r.lease.Attempt, Order: new(r.state.Order), Warning: r.newWarning()}, nil
}

// recordCall stores what a record says about its step. A record without a name has none.
func (r *Run) recordCall(req *Record) (step *v1.Step, err error) {
	switch {
	case req.GetName() == "":
		for _, text := range req.GetWarnings() {
			r.keepWarning(text)
		}
		if req.GetAfterFailure() && r.head.Failed && req.SuspendAfter == nil {
			r.advance()
		}
		return nil, nil
	case req.GetUnrecorded():
		r.setFlag(rows.FlagSteps)
		r.noteFailure(req.GetName())
		r.state.Unrecorded = true
		return nil, nil
	case req.GetAbandoned():
		step, err = r.abandon(req)
	default:
		step, err = r.recordStep(req)
	}
	if err == nil && r.needsParallel(req, step) {
		r.setFlag(rows.FlagParallel)
	}
	return step, err
}

// needsParallel reports whether a worker of the first version would misread the journal after a record.
func (r *Run) needsParallel(req *Record, step *v1.Step) bool {
	otherWaits := len(r.waits)
	if step.GetState() == v1.StepState_STEP_STATE_WAITING {
		otherWaits--
	}
	return otherWaits > 0 || req.GetAbandoned() || step.GetFailures() > 0 || len(req.GetRivals()) > 0 || req.GetChildrenTotal() > 0 ||
		req.GetType() == v1.StepType_STEP_TYPE_NEXT_MESSAGE || req.GetType() == v1.StepType_STEP_TYPE_FINISH
}

// find returns the entry that a record is about, or nil.
func (r *Run) find(req *Record) (*entry, error) {
	s := r.named(req.GetName(), false)
	if s != nil && s.Type != rows.StepType(req.GetType()) {
		return nil, refusal(reason.InvalidStep, "it is recorded as %v, not as %v; give it another name", v1.StepType(s.Type), req.GetType())
	}
	return s, nil
}

// recordStep returns nil if it has stored the value of a function, which the worker has.
func (r *Run) recordStep(req *Record) (*v1.Step, error) {
	s, err := r.find(req)
	if err != nil {
		return nil, err
	}
	isNew := s == nil || (s.State == rows.StepRetrying && (req.GetMaxAttempts() == 0 || req.GetAttempt() > s.replay.Failures))
	if isNew {
		if why := r.whyInvalid(s, req); why != "" {
			return nil, refusal(reason.InvalidStep, "%s", why)
		}
		if s == nil {
			s = r.appendCall(req)
		}
		r.begin(s, req)
	} else if s.State == rows.StepWaiting && len(req.GetRivals()) > 0 { // It has entered a race after it began.
		s.call.Rivals = strings.Join(req.GetRivals(), "\n")
		s.changed = true
	}
	r.resolve(s)
	if isNew && s.Type == rows.StepRun && s.State == rows.StepCompleted {
		return nil, nil
	}
	return forWorker(r.row(s)), nil
}

func (r *Run) appendCall(req *Record) *entry {
	s := r.append(req.GetName(), rows.StepType(req.GetType()))
	s.call.FormerName = req.GetFormerName()
	return s
}

// abandon overrules whatever has become of a step, since the handler has not seen that.
func (r *Run) abandon(req *Record) (*v1.Step, error) {
	s, err := r.find(req)
	if err != nil {
		return nil, err
	}
	elapsed := int64(req.GetElapsed().AsDuration())
	if s == nil {
		if why := r.full(1, 0); why != "" {
			return nil, refusal(reason.InvalidStep, "%s", why)
		}
		s = r.appendCall(req)
		s.StartedAt -= elapsed
	}
	if s.State != rows.StepAbandoned {
		reopens := r.reopens(s)
		r.abandonChildren(s)
		r.returnMessage(s)
		s.Signal = ""
		s.Value = ""
		s.replay.Elapsed = elapsed
		r.save(s, rows.StepAbandoned)
		if reopens {
			r.head.Failed = slices.ContainsFunc(r.current(), r.reopens)
		}
	}
	return forWorker(r.row(s)), nil
}

// whyInvalid says why a step cannot be stored, or returns "". old is what an earlier attempt has left of it, or nil.
func (r *Run) whyInvalid(old *entry, req *Record) string {
	entries := 1
	children := req.GetChildren()
	if req.GetType() == v1.StepType_STEP_TYPE_GATHER {
		total := childrenTotal(req)
		entries += int(total)
		if old != nil && old.Children != total {
			return fmt.Sprintf("it had %d children, and now has %d; redrive the task from this step", old.Children, total)
		}
		if offset := req.GetChildrenOffset(); offset > 0 && (old == nil || offset > old.call.Recorded) {
			return fmt.Sprintf("the children before position %d have not been recorded", offset)
		}
		for _, c := range children {
			if key := c.GetTask().GetKey(); r.Ordered && c.GetQueue() == r.ID.Queue && key != "" && key == r.task.Constraints.GetKey() {
				return fmt.Sprintf("a child in the caller's own group %q could never start; give it another key or queue", key)
			}
		}
	}
	if old != nil {
		entries = 0
	}
	return r.full(entries, len(req.GetValue().GetPayload()))
}

// begin fills in a step that is new, or has been tried again.
func (r *Run) begin(s *entry, req *Record) {
	if l := r.lease; s.Nonce != l.Nonce || req.GetMaxAttempts() != 0 {
		s.Attempts++
		s.Nonce = l.Nonce
		s.Worker = l.Identity
		s.Version = l.Extensions.WorkerVersion()
	}
	if s.Attempts == 1 && s.call.Recorded == 0 {
		s.StartedAt = r.Wall - int64(req.GetElapsed().AsDuration())
	}
	r.countAttempt(req)
	s.replay.Order = 0
	state := rows.StepWaiting
	wait := req.GetWait().AsDuration()
	switch s.Type {
	case rows.StepRun:
		state, wait = r.storeOutcome(s, req)
	case rows.StepAdd:
		state = rows.StepCompleted
		if s.Task.Queue == "" { // One that was abandoned may have its task.
			r.start(s, req.GetChildren()[0])
		}
	case rows.StepNextMessage:
		r.marks.Finish = 0
		fallthrough
	case rows.StepReceive:
		s.Signals = strings.Join(req.GetSignals(), "\n")
		s.call.Rivals = strings.Join(req.GetRivals(), "\n")
	case rows.StepFinish:
		state = rows.StepCompleted
		r.finish(s)
	case rows.StepGather:
		state = r.gather(s, req)
	}
	if state == rows.StepWaiting {
		s.Deadline = r.Time + int64(wait)
	}
	r.save(s, state)
}

// countAttempt lets the attempts count anew after a success. A step that deals with a failure gets all of them too.
func (r *Run) countAttempt(req *Record) {
	succeeds := req.GetError() == nil
	follows := req.GetAfterFailure()
	if (r.head.Failed && follows) || (!r.head.Failed && succeeds) {
		r.advance()
	}
	if succeeds {
		r.edit.Steps++
	}
}

// advance lets the attempts count anew, and the failures so far stand.
func (r *Run) advance() {
	r.lease.Attempt = 1
	r.edit.FirstAttempt = true
	r.head.Failed = false
	r.head.Advances++
}

// storeOutcome stores the outcome of a function. It returns the state of the step, and how long that waits.
func (r *Run) storeOutcome(s *entry, req *Record) (rows.StepState, time.Duration) {
	if req.GetError() == nil {
		s.Value = convert.Value(req.GetValue()).Pack()
		s.Error = rows.ErrorParts{Type: s.Error.Type, Message: s.Error.Message}
		return rows.StepCompleted, 0
	}
	s.Error = convert.ErrorParts(req.GetError())
	r.noteFailure(s.Name)
	attempt := r.lease.Attempt
	if req.GetMaxAttempts() != 0 {
		s.replay.Failures++
		attempt = s.replay.Failures
	}
	switch limit := cmp.Or(req.GetMaxAttempts(), r.lease.Policy.MaxAttempts, r.MaxAttempts); {
	case req.GetNotRetryable() || (limit >= 0 && attempt >= limit):
		return rows.StepFailed, 0
	case req.GetMaxAttempts() == 0:
		return rows.StepRetrying, 0
	}
	return rows.StepWaiting, r.backoff(s, req)
}

// backoff returns the pause between two of a step's own attempts.
func (r *Run) backoff(s *entry, req *Record) time.Duration {
	policy := r.Retry
	if own := r.lease.Policy.Retry; own != nil {
		policy = own.Over(policy)
	}
	if req.GetRetry() != nil {
		own := convert.Retry(req.GetRetry())
		policy = own.Over(policy)
	}
	random := rand.New(rand.NewPCG(r.lease.Nonce, s.Number))
	return policy.Backoff(s.replay.Failures, random.Float64())
}
