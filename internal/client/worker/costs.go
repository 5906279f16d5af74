package worker

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// What a running job tells the limit of its queue.

var errCostAfterEnd = errors.New("switchyard: a cost can be taken or corrected only while the job's handler is running")

// TakeCost waits until the limit has room for a further call. It does nothing for a job that a test has made.
func (j *Job) TakeCost(ctx context.Context, cost map[string]float64) error {
	if j == nil || j.source == nil {
		return nil
	}
	r, err := j.costRecorder(ctx, "TakeCost")
	if err != nil {
		return err
	}
	// The run will be repeated, so a further call would be wasted.
	if r.Deferred() {
		return r.deferToLimit(ctx)
	}
	c := r.worker.client
	var response *v1.TakeCostResponse
	err = c.DoUrgently(ctx, "take a cost for task", j.ID(), func(ctx context.Context, _ bool) (err error) {
		request := &v1.TakeCostRequest{Namespace: c.Namespace, Queue: r.queue, LeaseToken: j.token, Cost: cost, Wait: durationpb.New(takeWait(ctx))}
		response, err = c.Tasks.TakeCost(ctx, request)
		return err
	})
	if err != nil {
		return err
	}
	r.warnOfCost(response.GetWarning())
	if !response.GetTaken() {
		return r.deferToLimit(ctx)
	}
	return nil
}

// takeWait leaves half of the time for the call itself. A release costs no attempt, but a timeout does.
func takeWait(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return api.DefaultTakeWait
	}
	return min(max(time.Until(deadline)/2, 0), api.DefaultTakeWait)
}

// CorrectCost says what the last call has really cost. It does nothing for a job that a test has made.
func (j *Job) CorrectCost(ctx context.Context, cost map[string]float64) error {
	if j == nil || j.source == nil {
		return nil
	}
	r, err := j.costRecorder(ctx, "CorrectCost")
	if err != nil {
		return err
	}
	c := r.worker.client
	request := &v1.CorrectCostRequest{Namespace: c.Namespace, Queue: r.queue, LeaseToken: j.token, Cost: cost}
	return c.DoUrgently(ctx, "correct the cost of task", j.ID(), func(ctx context.Context, _ bool) error {
		response, err := c.Tasks.CorrectCost(ctx, request)
		r.warnOfCost(response.GetWarning())
		return err
	})
}

func (j *Job) costRecorder(ctx context.Context, what string) (*recorder, error) {
	r := j.recorder()
	if r == nil {
		return nil, errCostAfterEnd
	}
	return r, r.worker.client.Require(ctx, rpc.FeatureLimits, what)
}

// warnOfCost logs each warning once for a queue. The server has only a few.
func (s *source) warnOfCost(warning string) {
	if warning == "" {
		return
	}
	if _, logged := s.costWarnings.LoadOrStore(warning, true); !logged {
		s.worker.opts.Logger.Warn("a cost has no effect", "queue", s.queue, "warning", warning)
	}
}

// deferToLimit decides that the attempt ends with a release, and notes which step has not made its call.
func (r *recorder) deferToLimit(ctx context.Context) error {
	step, _ := ctx.Value(attempt.StepKey{}).(attempt.Step)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.deferred == nil {
		r.deferred = map[string]bool{}
	}
	r.deferred[step.Name] = true
	return taskerr.ErrWaitForLimit
}

func (r *recorder) Deferred() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.deferred != nil
}

// StepDeferred is true of all steps if the context has named none, because a step may have used that of its handler.
func (r *recorder) StepDeferred(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.deferred[name] || r.deferred[""]
}

// releaseIfDeferred overrules a handler that has gone on without a call. A panic stays a failure, so that it is seen.
func (r *recorder) releaseIfDeferred(err error) error {
	if !r.Deferred() || errors.Is(err, taskerr.ErrRelease) {
		return err
	}
	if _, _, panicked := r.worker.program.AsPanic(err); panicked {
		return err
	}
	r.Warn("a handler has not returned the error of TakeCost; its task waits for the limit and runs again")
	return taskerr.ErrWaitForLimit
}
