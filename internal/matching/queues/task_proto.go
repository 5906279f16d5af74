package queues

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/search"
)

// EndedTask is a task as users see it after its end. For others, the state and more have to be added.
func EndedTask(f *rows.Found, id routing.Partition) *v1.Task {
	t := &v1.Task{Id: f.ID.String(), Namespace: id.Namespace, Queue: id.Queue, AddedAt: Timestamp(f.AddedAt), State: v1.TaskState(search.StateOf(f, search.Clock{}))}
	if f.ExpiredAt != 0 {
		t.ExpiresAt = Timestamp(f.ExpiredAt)
	}
	return t
}

// TaskProto is a task as users see it. maxAttempts is the setting of its queue.
func TaskProto(f *rows.Found, id routing.Partition, maxAttempts int32, c search.Clock) *v1.Task {
	t := EndedTask(f, id)
	if f.Gone {
		return t
	}
	t.Kind, t.Payload, t.Headers = f.Body.Kind, f.Body.Payload, HeaderMap(f.Body.Headers)
	t.Key, t.Unique, t.Sequence = f.Ties.GetKey(), f.Ties.GetUnique(), f.Ties.GetSequence()
	t.PayloadFormat = FormatProto(f.Body.Format)
	t.Attempt, t.MaxAttempts, t.LastError = f.Attempt, f.Body.MaxAttempts, f.LastError
	if text, ok := search.LetterError(f); ok {
		t.LastError = text
	}
	if t.MaxAttempts == 0 {
		t.MaxAttempts = maxAttempts
	}
	if !f.Started() {
		t.ExpiresAt = Timestamp(f.Body.ExpiresAt)
	}
	t.Priority, t.FairnessKey, t.FairnessWeight = rows.DefaultPriority, f.Body.FairKey, 1
	if f.Body.Priority != 0 {
		t.Priority = int32(f.Body.Priority)
	}
	if f.Body.Weight != 0 {
		t.FairnessWeight = f.Body.Weight
	}
	state := search.StateOf(f, c)
	switch t.State = v1.TaskState(state); state {
	case search.Retrying, search.Delayed:
		t.RunAt = Timestamp(rows.WallTime(f.At, c.Drift))
	case search.Leased:
		t.LeaseDeadline, t.WorkerIdentity = Timestamp(f.Deadline+c.Drift), f.Identity
		t.LeasedAt, t.LeaseRenewedAt = Timestamp(f.StartedAt+c.Drift), Timestamp(f.RenewedAt+c.Drift)
	case search.Held:
		t.HeldBy = holdReasonProto(&f.Held)
	case search.Dead:
		t.DeadAt = Timestamp(f.DeadAt)
	}
	return t
}

// holdReasonProto returns the first gate that a held task has yet to pass.
func holdReasonProto(h *rows.Held) v1.HoldReason {
	switch {
	case h.Reasons&rows.HeldByDependency != 0:
		return v1.HoldReason_HOLD_REASON_DEPENDENCY
	case h.Reasons&rows.HeldByRunAgain != 0:
		return v1.HoldReason_HOLD_REASON_RUN_AGAIN
	case h.Place.Priority == rows.GroupLane:
		return v1.HoldReason_HOLD_REASON_GROUP
	}
	return v1.HoldReason_HOLD_REASON_KEY_CONCURRENCY
}

// FormatProto returns nil for plain bytes, the usual case.
func FormatProto(f uint8) *v1.PayloadFormat {
	if f == 0 {
		return nil
	}
	return v1.PayloadFormat(f).Enum()
}

// HeaderMap returns nil for a task without headers.
func HeaderMap(h []rows.Header) map[string]string {
	if len(h) == 0 {
		return nil
	}
	m := make(map[string]string, len(h))
	for _, h := range h {
		m[h.Key] = h.Value
	}
	return m
}
