package convert

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// handlerOf returns the failure handler of a task, or nil.
func handlerOf(b *rows.Body) *v1.FailureHandler {
	encoded := b.Handler()
	if encoded == nil {
		return nil
	}
	h := &v1.FailureHandler{}
	if proto.Unmarshal(encoded, h) != nil {
		return nil
	}
	return h
}

// HandlerSpec returns the failure handler's task for a task that has failed in a queue, and the queue that it goes to. There is none
// for a dead letter, whose death has been reported.
func HandlerSpec(f rows.Failure, b *rows.Body, queue string) (_ *v1.TaskSpec, to string) {
	h := handlerOf(b)
	if h == nil || b.IsLetter() {
		return nil, ""
	}
	report, _ := protojson.Marshal(failedTask(f, b, queue)) // Its strings are valid.
	s := &v1.TaskSpec{
		Kind: h.Kind, MaxAttempts: h.MaxAttempts, Retry: h.Retry, Timeout: h.Timeout, LeaseTime: h.LeaseTime,
		Payload: b.Payload, PayloadFormat: formatProto(b.Format), Headers: map[string]string{api.HeaderFailure: string(report)},
		Priority: int32(b.Priority), FairnessKey: b.FairKey, FairnessWeight: b.Weight,
	}
	if s.JsonBytes = b.Format == rows.FormatJSONBytes; s.JsonBytes {
		s.PayloadFormat = nil
	}
	for _, header := range b.Headers {
		// Switchyard's own headers describe the other task.
		if !strings.HasPrefix(header.Key, "switchyard-") {
			s.Headers[header.Key] = header.Value
		}
	}
	return s, cmp.Or(h.Queue, queue)
}

func failedTask(f rows.Failure, b *rows.Body, queue string) *v1.FailedTask {
	valid := func(s string) string { return strings.ToValidUTF8(s, "") }
	t := &v1.FailedTask{
		Id: b.ID.String(), Queue: queue, Kind: valid(b.Kind), Key: valid(b.Constraints.GetKey()), Attempts: f.Attempts, Cause: api.CauseFailed,
		ErrorType: valid(f.Error.Type), ErrorMessage: valid(f.Error.Message), ErrorStack: valid(f.Error.Stack),
	}
	if f.Error.DetailsFormat == uint8(v1.PayloadFormat_PAYLOAD_FORMAT_JSON) {
		t.ErrorDetails = valid(f.Error.Details)
	}
	switch f.Cause.Kind {
	case 0:
		t.Cause = api.CauseExpired
		t.ErrorType = api.ErrorExpired
		t.ErrorMessage = "no worker started the task within its time to live"
	case rows.CauseCancelled:
		t.Cause = api.CauseCancelled
		t.ErrorType = api.ErrorCancelled
		t.ErrorMessage = "the task was cancelled, purged or dropped"
	case rows.CauseDependency:
		t.Cause = api.CauseDependencyFailed
		t.ErrorType = "DependencyFailed"
		if f.Cause.ParentQueue != "" {
			t.Dependency = &v1.TaskRef{Id: f.Cause.ParentID.String(), Queue: f.Cause.ParentQueue}
		}
	}
	return t
}

// HandlerRef returns nil for no link.
func HandlerRef(l *rows.HandlerLink) *v1.TaskRef {
	if l == nil {
		return nil
	}
	return &v1.TaskRef{Id: l.ID.String(), Queue: l.Queue}
}

// FailedRef returns the task that a failure handler was added for, or nil for any other task.
func FailedRef(b *rows.Body) *v1.TaskRef {
	if !b.Constraints.Has(rows.FlagIsHandler) {
		return nil
	}
	var t v1.FailedTask
	if (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal([]byte(headerMap(b.Headers)[api.HeaderFailure]), &t) != nil {
		return nil
	}
	return &v1.TaskRef{Id: t.Id, Queue: t.Queue, Key: t.Key}
}
