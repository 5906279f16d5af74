package fanout

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// StoreError turns the store's errors into those that callers get. What a function of
// this package returned keeps its reason, also when it ran on another node.
func (q *Queues) StoreError(err error) error {
	var known *reason.Error // errors of the store are such, too
	if err == nil || errors.As(err, &known) {
		return err
	}
	if reason.Of(err) != "" {
		return reason.From(err)
	}
	var p *apierr.PanicError
	if errors.As(err, &p) {
		return q.internalError(p)
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, rows.ErrNotMigrated):
		return reason.New(codes.Unavailable, reason.NotReady, nil, "%v", err)
	case errors.Is(err, rows.ErrCorrupt):
		return reason.New(codes.Unavailable, reason.StorageFailed, nil, "%v; an operator can check the queue with `switchyard queue repair`", err)
	}
	return reason.New(codes.Unavailable, reason.StorageFailed, nil, "the store failed: %v", err)
}

// catch, deferred, makes an error of a panic.
func (q *Queues) Catch(err *error) {
	if v := recover(); v != nil {
		*err = q.internalError(apierr.Caught(v))
	}
}

// Guarded runs fn, and makes an error of its panic.
func (q *Queues) Guarded(fn func() error) (err error) {
	defer q.Catch(&err)
	return fn()
}

// internalError is what the caller gets whose call panicked, without harm to the partition.
func (q *Queues) internalError(p *apierr.PanicError) error {
	q.log.Error("a call panicked; please report this", "panic", p.Value, "stack", string(p.Stack))
	return reason.New(codes.Internal, reason.Internal, nil, "internal error; see the log of the server")
}

// deletedWithQueue explains a lease of a queue that does not exist.
func deletedWithQueue(queue string, token []byte) error {
	t, ok := routing.ParseToken(token)
	if !ok {
		return apierr.ErrInvalidToken
	}
	return reason.New(codes.FailedPrecondition, reason.TaskCancelled, map[string]string{"task": t.ID.String()},
		"task %s was cancelled, because queue %q was deleted", t.ID, queue)
}
