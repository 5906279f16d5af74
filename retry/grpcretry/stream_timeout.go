package grpcretry

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var errStreamTimeout = status.Error(codes.DeadlineExceeded, "the stream timed out while waiting for the server")

// watchdog is the context of one attempt of a stream that has timeouts. A deadline would not do,
// because it cannot be lifted once the server has answered. Neither would plain cancellation,
// which balancers do not count against the server. A nil watchdog times nothing.
type watchdog struct {
	// Values come from the parent. That keeps derived contexts from attaching themselves to inner,
	// whose error is always context.Canceled.
	context.Context
	inner  context.Context
	cancel context.CancelCauseFunc
}

func newWatchdog(parent context.Context) *watchdog {
	inner, cancel := context.WithCancelCause(parent)
	return &watchdog{parent, inner, cancel}
}

func (w *watchdog) Done() <-chan struct{} { return w.inner.Done() }

func (w *watchdog) Err() error {
	err := w.inner.Err()
	if err != nil && w.expired() {
		return context.DeadlineExceeded
	}
	return err
}

func (w *watchdog) expired() bool {
	return w != nil && errors.Is(context.Cause(w.inner), errStreamTimeout)
}

// within calls wait, and ends the attempt if that takes longer than limit. 0 means no limit.
func (w *watchdog) within(limit time.Duration, wait func()) {
	if w != nil && limit > 0 {
		defer time.AfterFunc(limit, func() { w.cancel(errStreamTimeout) }).Stop()
	}
	wait()
}

func (w *watchdog) release() {
	if w != nil {
		w.cancel(nil)
	}
}
