package adds

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A request is answered when all its partitions have answered, and fails if one of them does. So a call that is held up
// by others, or has failed with them, is sent apart. Its IDs make that safe.

const (
	// maxWaitLimit and minWaitLimit bound how long a call waits for others.
	maxWaitLimit = 500 * time.Millisecond
	minWaitLimit = 50 * time.Millisecond
	// sharedGrace is how much later than the repetition a shared request may be answered, and still count. Only its
	// answer tells whether a task was new.
	sharedGrace = 50 * time.Millisecond
)

// awaitShared waits for a call that was submitted. Its results are those of Add.
func (a *Adder) awaitShared(ctx context.Context, call *Call) (*Call, error) {
	left := time.Until(call.deadline)
	pause := pace.Doubling(min(max(left/4, minWaitLimit), maxWaitLimit), max(left, maxWaitLimit))
	if call.timer == nil {
		call.timer = time.NewTimer(pause.Next())
	} else {
		call.timer.Reset(pause.Next())
	}
	defer call.timer.Stop()
	for {
		select {
		case <-call.done:
			return call, a.sharedOutcome(ctx, call)
		case <-ctx.Done():
			return call, a.abandon(ctx, call)
		case <-call.timer.C:
		}
		if answered, err := a.overtake(ctx, call); answered != nil {
			return answered, err
		}
		call.timer.Reset(pause.Next())
	}
}

// sharedOutcome returns the error of a call whose request is over. It repeats one that may have failed because of others.
func (a *Adder) sharedOutcome(ctx context.Context, call *Call) error {
	if call.err == nil || !call.shared.Load() {
		return call.err
	}
	switch reason.Of(call.err) {
	case reason.OutcomeUnknown, reason.PartitionFailed, reason.StorageFailed:
		call.Repeated = true
		return a.sendOwn(ctx, call)
	}
	return call.err
}

// abandon returns the error of a call whose caller has stopped waiting.
func (a *Adder) abandon(ctx context.Context, call *Call) error {
	if a.withdraw(call) {
		return ctx.Err()
	}
	select {
	case <-call.done: // in the same moment
		return call.err
	default:
		return ErrAbandoned
	}
}

func (a *Adder) withdraw(call *Call) bool {
	return a.share.Withdraw(func(other *Call) bool { return other == call })
}

// overtake sends a call apart that has waited too long. It returns nil if the call has to wait on.
func (a *Adder) overtake(ctx context.Context, call *Call) (*Call, error) {
	release, ok := a.reserveApart(call)
	if !ok {
		return nil, nil
	}
	defer release()
	switch {
	case a.withdraw(call):
		return call, a.sendOwn(ctx, call)
	case call.shared.Load():
		return a.hedge(ctx, call)
	}
	return nil, nil
}

// hedge sends a copy of a call that is in a shared request. It returns the one whose answer counts, or nil for neither.
func (a *Adder) hedge(ctx context.Context, call *Call) (*Call, error) {
	twin := a.NewCall(len(call.Outcomes))
	twin.Encoded = append(twin.Encoded, call.Encoded...)
	twin.Dependencies = call.Dependencies
	twin.deadline = call.deadline
	twin.Repeated = true
	err := a.sendOwn(ctx, twin)
	if errclass.OverQuota(err) || reason.Of(err) == reason.Overloaded {
		return nil, nil
	}
	select {
	case <-call.done:
		if call.err == nil {
			call.Repeated = true
			return call, nil
		}
	case <-time.After(sharedGrace):
	case <-ctx.Done():
	}
	return twin, err
}

// reserveApart makes room for a call outside the shared requests. Such calls carry about as much as those can, so that
// a server that is merely slow gets no more than twice the load.
func (a *Adder) reserveApart(call *Call) (release func(), ok bool) {
	limits := a.share.Limits
	weight := int64(max(a.weight(call), len(call.Outcomes)*(limits.Bytes/limits.Tasks)))
	before := a.apartBytes.Add(weight) - weight
	if before/int64(limits.Bytes) >= int64(limits.Requests) {
		a.apartBytes.Add(-weight)
		return nil, false
	}
	return func() { a.apartBytes.Add(-weight) }, true
}
