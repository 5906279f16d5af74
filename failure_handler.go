package switchyard

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// FailureHandler describes the task that the server adds, exactly once, each time
// another one becomes dead or expires. It gets that task's payload, headers,
// priority and fairness key, and learns what has happened from Job.Failed.
// A redrive of that task withdraws the handler unless it has started.
//
// If the store of an offloaded payload no longer has it, the handler runs with a
// nil Payload, and DecodePayload returns the error. So register it with
// Mux.HandleFunc if it must run in that case too.
type FailureHandler struct {
	Kind string
	// Queue is by default the one in which the task fails.
	Queue string
	// These are as in Task.
	MaxAttempts        int
	Retry              *RetryPolicy
	Timeout, LeaseTime time.Duration
	// OnCancel adds the handler also when the task is cancelled, purged or dropped,
	// unless it is dead by then. The handler waits until a running attempt has stopped.
	OnCancel bool
}

func (h *FailureHandler) proto() *v1.FailureHandler {
	if h == nil {
		return nil
	}
	return &v1.FailureHandler{Kind: h.Kind, Queue: h.Queue, MaxAttempts: int32(min(max(h.MaxAttempts, -1<<30), 1<<30)),
		Retry: h.Retry.proto(), Timeout: wire.Duration(h.Timeout), LeaseTime: wire.Duration(h.LeaseTime), OnCancel: unlessZero(h.OnCancel)}
}

func failureHandlerOf(h *v1.FailureHandler) *FailureHandler {
	if h == nil {
		return nil
	}
	return &FailureHandler{Kind: h.GetKind(), Queue: h.GetQueue(), MaxAttempts: int(h.GetMaxAttempts()),
		Retry: retryPolicyOf(h.GetRetry()), Timeout: h.GetTimeout().AsDuration(), LeaseTime: h.GetLeaseTime().AsDuration(), OnCancel: h.GetOnCancel()}
}

// FailedTask is the task that a failure handler was added for.
type FailedTask struct {
	TaskRef
	Kind     string
	Attempts int
	Cause    DeathCause
	// Failure is its last error.
	Failure Failure
	// Dependency is as in Death.
	Dependency TaskRef
}

// Failed returns the task whose failure this job handles. For any other job, it
// returns an error that makes the task dead.
func (j *Job) Failed() (FailedTask, error) {
	var f v1.FailedTask
	if (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal([]byte(j.Headers[api.HeaderFailure]), &f) != nil {
		return FailedTask{}, NotRetryable(taskerr.Typed(FailureInvalidPayload, errors.New("switchyard: the task was not added as a failure handler")))
	}
	failed := FailedTask{
		TaskRef: TaskRef{ID: f.Id, Queue: f.Queue, Key: f.Key}, Kind: f.Kind, Attempts: int(f.Attempts), Cause: DeathCause(f.Cause),
		Failure:    Failure{Type: f.ErrorType, Message: f.ErrorMessage, Stack: f.ErrorStack},
		Dependency: TaskRef{ID: f.Dependency.GetId(), Queue: f.Dependency.GetQueue()},
	}
	if f.ErrorDetails != "" {
		failed.Failure.Details = Value{Data: []byte(f.ErrorDetails), Format: FormatJSON}
	}
	if j.worker != nil {
		ctx, cancel := context.WithTimeout(context.Background(), j.worker.client.opts.timeout)
		defer cancel()
		// The handler must run even if the failed task has died of a missing key.
		_ = j.worker.client.decodeFailure(ctx, &failed.Failure)
	}
	return failed, nil
}

// requireHandled checks the server before an option is used that an older one would ignore.
func (c *Client) requireHandled(ctx context.Context, used bool, option string) error {
	if !used {
		return nil
	}
	return c.rpc.Require(ctx, rpc.FeatureHandledFailures, option)
}
