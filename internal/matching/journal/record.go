package journal

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Record is a worker's report of a step, which the frontend has checked and completed.
type Record = v1.RecordStepsRequest_Record

// Record stores a step of a leased task. Its errors leave the naming of the step to the frontend.
func (r *Run) Record(req *Record) (*v1.RecordStepsResponse_Result, error) {
	kind, s := rows.StepType(req.GetType()), r.named(req.GetName(), false)
	if s != nil && s.Type != kind {
		return nil, refusal(reason.InvalidStep, "it is recorded as %v, not as %v; give it another name", v1.StepType(s.Type), req.GetType())
	}
	isNew := s == nil || s.State == rows.StepRetrying
	if isNew {
		if why := r.objection(s, req); why != "" {
			return nil, refusal(reason.InvalidStep, "%s", why)
		}
		if s == nil {
			s = r.append(req.GetName(), kind)
		}
		r.begin(s, req)
	}
	if r.resolve(s); s.State == rows.StepWaiting {
		r.head.Waiting, r.edit.WaitUntil = s.Number, new(s.Deadline)
	}
	result := &v1.RecordStepsResponse_Result{Attempt: r.lease.Attempt}
	if !isNew || kind != rows.StepRun || s.State != rows.StepCompleted {
		result.Step = forWorker(&s.Step)
	}
	return result, nil
}

// objection says why a step cannot be stored, or returns "". old is what an earlier attempt has left of it, or nil.
func (r *Run) objection(old *entry, req *Record) string {
	entries, children := 1, req.GetChildren()
	if req.GetType() == v1.StepType_STEP_TYPE_GATHER {
		if entries += len(children); old != nil && int(old.Children) != len(children) {
			return fmt.Sprintf("it had %d children, and now has %d; redrive the task from this step", old.Children, len(children))
		}
		for _, c := range children {
			if key := c.GetTask().GetKey(); r.Ordered && c.GetQueue() == r.ID.Queue && key != "" && key == r.task.Ties.GetKey() {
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
	if l := r.lease; s.Nonce != l.Nonce {
		s.Attempts, s.Nonce, s.Worker, s.Version = s.Attempts+1, l.Nonce, l.Identity, l.Extensions.WorkerVersion()
	}
	if s.Attempts == 1 {
		s.StartedAt = r.Wall - int64(req.GetElapsed().AsDuration())
	}
	r.count(req)
	state := rows.StepWaiting
	switch s.Type {
	case rows.StepRun:
		state = r.ran(s, req)
	case rows.StepAdd:
		state = rows.StepCompleted
		r.start(s, req.GetChildren()[0])
	case rows.StepReceive:
		s.Signals = strings.Join(req.GetSignals(), "\n")
	case rows.StepGather:
		r.gather(s, req)
	}
	if state == rows.StepWaiting {
		s.Deadline = r.Time + int64(req.GetWait().AsDuration())
	}
	r.save(s, state)
}

// count lets the attempts count anew after a success. A step that deals with a failure gets all of them too.
func (r *Run) count(req *Record) {
	succeeds, follows := req.GetError() == nil, req.GetAfterFailure()
	if r.head.Failed && follows || !r.head.Failed && succeeds {
		r.lease.Attempt, r.edit.FirstAttempt, r.head.Failed = 1, true, false
		r.head.Advances++
	}
	if succeeds {
		r.edit.Steps++
	}
}

func (r *Run) ran(s *entry, req *Record) rows.StepState {
	if req.GetError() == nil {
		s.Value, s.Error = convert.Value(req.GetValue()).Pack(), rows.ErrorParts{Type: s.Error.Type, Message: s.Error.Message}
		return rows.StepCompleted
	}
	s.Error = convert.ErrorParts(req.GetError())
	if limit := cmp.Or(r.lease.Policy.MaxAttempts, r.MaxAttempts); req.GetNotRetryable() || limit >= 0 && r.lease.Attempt >= limit {
		return rows.StepFailed
	}
	return rows.StepRetrying
}
