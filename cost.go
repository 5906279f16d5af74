package switchyard

import (
	"context"
	"unicode/utf8"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// Cost says how much a call to a provider takes of each rate of a limit, by the
// names of the rates. A rate that it does not name counts 1.
type Cost map[string]float64

// check refuses what cannot travel. Everything else is for the server to judge.
func (c Cost) check() error {
	for name := range c {
		if !utf8.ValidString(name) {
			return reason.New(codes.InvalidArgument, reason.InvalidCost, map[string]string{"field": "cost"}, "the rate %q is not valid UTF-8", name)
		}
	}
	return nil
}

// ErrWaitForLimit is the error of TakeCost if the wait would be long. It wraps ErrRelease.
var ErrWaitForLimit = taskerr.ErrWaitForLimit

// TakeCost waits until the queue's limit has room for a further call to the
// provider. Make the call only if it returns nil, and otherwise return its error.
//
// It waits for at most 5 s, and for at most half of what is left of ctx. If that is
// not enough, the error is ErrWaitForLimit. The task then waits on the server, and
// neither it nor its step loses an attempt. Its next run repeats all that came after
// its last step, and gets these calls without a wait. That happens even if the
// handler returns something else: after this error, no step starts, no further
// cost is granted, and the attempt cannot complete the task.
//
// In a queue without a limit it has no effect, and the worker warns of that once.
func (j *Job) TakeCost(ctx context.Context, cost Cost) error {
	if err := cost.check(); err != nil {
		return err
	}
	return j.leased.TakeCost(ctx, cost)
}

// CorrectCost tells the queue's limit what the last call has really cost: that of
// the last TakeCost, or else the task's own. Rates that it does not name stay as they
// were. A lower cost returns the difference, and a higher one slows down the next tasks.
//
// After an error, the earlier cost still counts. A handler that does not want to
// repeat its call for that can log the error and go on.
func (j *Job) CorrectCost(ctx context.Context, cost Cost) error {
	if err := cost.check(); err != nil {
		return err
	}
	return j.leased.CorrectCost(ctx, cost)
}
