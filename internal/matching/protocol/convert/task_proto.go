package convert

import (
	"cmp"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// EndedTask is a task as users see it after its end. For others, the state and more have to be added.
func EndedTask(f *rows.Found, id routing.Partition) *v1.Task {
	t := &v1.Task{Id: f.ID.String(), Namespace: id.Namespace, Queue: id.Queue, AddedAt: Timestamp(f.AddedAt), State: v1.TaskState(search.StateOf(f, search.Clock{}))}
	if f.Ended == rows.EndingSuperseded {
		t.SupersededBy = f.Heir.String()
	}
	if f.ExpiredAt != 0 {
		t.ExpiresAt = Timestamp(f.ExpiredAt)
	}
	if f.Recalled {
		t.ResultState = v1.ResultState_RESULT_STATE_EXPIRED
	}
	if d := f.Departure; d != nil {
		dead := rows.Found{StoredTask: rows.StoredTask{State: rows.StoredDead, Attempt: d.Attempts, Cause: d.Cause}, LastError: d.Error}
		t.DeadLetterQueue, t.Kind, t.Attempt, t.DeadAt, t.Death = d.To, d.Kind, d.Attempts, Timestamp(d.DeadAt), deathProto(&dead, id.Queue)
		t.LastError, t.ErrorHeadline, t.ErrorParts = d.Error, errorgroup.TypedHeadline(d.Parts.Type, d.Error), ErrorPartsProto(d.Parts)
	}
	k := f.Kept
	if k == nil {
		return t
	}
	t.EndedAt = Timestamp(k.CompletedAt)
	t.KeptUntil = Timestamp(k.BodyUntil)
	t.Attempt = k.Attempt
	if f.Ended == rows.EndingNone {
		t.CompletedAt = Timestamp(k.CompletedAt)
	} else if f.Departure == nil && f.LastError != "" {
		t.LastError = ValidText(f.LastError)
		t.ErrorHeadline = errorgroup.TypedHeadline(f.ErrorType, t.LastError)
	}
	if k.HasResult() {
		t.ResultState = v1.ResultState_RESULT_STATE_KEPT
		t.ResultKeptUntil = Timestamp(k.ResultKeptUntil())
	} else if k.ResultUntil != 0 {
		t.ResultState = v1.ResultState_RESULT_STATE_EXPIRED
	}
	if f.Body.Kind != "" {
		Describe(&f.Body, t)
	}
	// Clients tell by these fields whether a task is whole, and must not take its payload for an empty one.
	if f.Body.PayloadMissing() {
		t.PayloadMissing = new(true)
		t.KeptUntil = nil
		t.MaxAttempts = 0
		t.PayloadFormat = nil
		t.JsonBytes = nil
	}
	return t
}

// TaskProto is a task as users see it. maxAttempts is the setting of its queue. The headline of its error has the type if
// that has been read.
func TaskProto(f *rows.Found, id routing.Partition, maxAttempts int32, c search.Clock) *v1.Task {
	t := EndedTask(f, id)
	if f.Gone {
		return t
	}
	Describe(&f.Body, t)
	t.Attempt, t.LastError = f.Attempt, f.LastError
	t.FailureHandler = HandlerRef(f.HandlerLink())
	if t.Death = deathProto(f, id.Queue); t.Death != nil {
		t.LastError = t.Death.Error
	}
	errorType := f.ErrorType
	if d, ok := f.Death(); ok && f.State != rows.StoredDead {
		errorType = d.ErrorType
	}
	t.ErrorHeadline = errorgroup.TypedHeadline(errorType, t.LastError)
	if t.MaxAttempts == 0 {
		t.MaxAttempts = maxAttempts
	}
	if !f.Started() {
		t.ExpiresAt = Timestamp(f.Body.ExpiresAt)
	}
	if len(f.Steps) > 0 {
		t.Step = &f.Steps[0]
	}
	state := search.StateOf(f, c)
	switch t.State = v1.TaskState(state); state {
	case search.Retrying, search.Delayed:
		t.RunAt = Timestamp(rows.WallTime(f.At, c.Drift))
	case search.Leased:
		t.LeaseDeadline, t.WorkerIdentity = Timestamp(f.Deadline+c.Drift), f.Identity
		t.WorkerVersion = f.WorkerVersion
		t.LeasedAt, t.LeaseRenewedAt = Timestamp(f.StartedAt+c.Drift), Timestamp(f.RenewedAt+c.Drift)
	case search.Held:
		t.HeldBy = holdReasonProto(&f.Held)
		if f.Held.Suspended() {
			t.RunAt = Timestamp(rows.WallTime(f.Held.At, c.Drift))
		}
	case search.Dead:
		t.DeadAt = Timestamp(f.DeadAt)
	}
	return t
}

// LastErrorProto returns Task.error_parts, or nil. Of the error that a dead letter has brought along, only the type is known.
func LastErrorProto(v rows.View, uid uint64, f *rows.Found) (*v1.TaskError, error) {
	if f.Departure != nil {
		return ErrorPartsProto(f.Departure.Parts), nil
	} else if f.Gone {
		return nil, nil
	}
	if d, ok := f.Death(); ok && f.State != rows.StoredDead {
		return ErrorPartsProto(rows.ErrorParts{Type: d.ErrorType}), nil
	}
	parts, err := rows.LastErrorParts(v, uid, &f.StoredTask)
	return ErrorPartsProto(parts), err
}

// deathProto returns nil unless a task of the queue is dead or counts as dead.
func deathProto(f *rows.Found, queue string) *v1.Death {
	d, ok := f.Death()
	if !ok {
		return nil
	}
	out := &v1.Death{Queue: cmp.Or(d.Queue, queue), Attempts: d.Attempts, Error: d.Error, Cause: v1.DeathCause(d.Cause.Kind)}
	if d.Cause.ParentQueue != "" {
		out.Dependency = &v1.TaskRef{Id: d.Cause.ParentID.String(), Queue: d.Cause.ParentQueue}
	}
	return out
}

// FillDeaths sets the fields death and error_headline in tasks that come from a node of release 1c08e9f6, which does not know them.
func FillDeaths(tasks ...*v1.Task) {
	for _, t := range tasks {
		if t.GetErrorHeadline() == "" && t.GetLastError() != "" {
			t.ErrorHeadline = errorgroup.Headline(t.LastError)
		}
		if t == nil || t.Death != nil {
			continue
		}
		f := rows.Found{LastError: t.LastError}
		if f.Attempt = t.Attempt; t.State == v1.TaskState_TASK_STATE_DEAD {
			f.State = rows.StoredDead
		} else if t.State == v1.TaskState_TASK_STATE_LEASED {
			f.State = rows.StoredLeased
		}
		for key, value := range t.Headers {
			f.Body.Headers = append(f.Body.Headers, rows.Header{Key: key, Value: value})
		}
		t.Death = deathProto(&f, t.Queue)
	}
}

// holdReasonProto returns the first gate that a held task has yet to pass.
func holdReasonProto(h *rows.Held) v1.HoldReason {
	switch {
	case h.Reasons&rows.HeldByDependency != 0:
		return v1.HoldReason_HOLD_REASON_DEPENDENCY
	case h.Reasons&rows.HeldByHandler != 0:
		return v1.HoldReason_HOLD_REASON_FAILURE_HANDLER
	case h.Suspended():
		return v1.HoldReason_HOLD_REASON_SUSPENDED
	case h.Reasons&rows.HeldByValue != 0:
		return v1.HoldReason_HOLD_REASON_RUN_AGAIN
	case h.Place.Priority == rows.GroupLane:
		return v1.HoldReason_HOLD_REASON_GROUP
	}
	return v1.HoldReason_HOLD_REASON_KEY_CONCURRENCY
}
