package frontend

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// defaultCallTimeout applies to calls without a timeout.
const defaultCallTimeout = 10 * time.Second

// Call implements v1.CallServiceServer. It counts as a poll: it waits for somebody
// else.
func (f *Frontend) Call(ctx context.Context, req *v1.CallRequest) (resp *v1.CallResponse, err error) {
	ctx, c, err := f.begin(ctx, mCall, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if f.draining.Err() != nil {
		return nil, shuttingDown()
	}
	if err := f.checkCall(ctx, req); err != nil {
		return nil, err
	}
	if err := c.hold(int64(len(req.Payload)) + itemOverhead); err != nil {
		return nil, err
	}
	callCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(f.draining, cancel)()
	resp, err = f.backend.Call(callCtx, req)
	if err != nil {
		return nil, c.whyEnded(ctx, req, err)
	}
	return resp, nil
}

// whyEnded returns the error of a waiting call: the caller left, the node is stopping, or the call failed.
func (c *call) whyEnded(ctx context.Context, req any, err error) error {
	switch {
	case ctx.Err() != nil:
		return c.abandoned(ctx, req)
	case c.f.draining.Err() != nil:
		return shuttingDown()
	}
	return err
}

// checkCall checks a call and fills in its timeout, which ends before the caller's
// deadline.
func (f *Frontend) checkCall(ctx context.Context, req *v1.CallRequest) error {
	l := f.limits.Load()
	if err := l.address(&req.Namespace, req.Queue); err != nil {
		return err
	}
	if err := l.checkKind(req.Kind); err != nil {
		return err
	}
	if len(req.Payload) > l.PayloadBytes {
		return tooLarge(reason.PayloadTooLarge, "payload", l.PayloadBytes,
			"the payload has %d bytes, but at most %d are allowed; store large data elsewhere and send a reference to it", len(req.Payload), l.PayloadBytes)
	}
	if err := checkFormat(req.GetPayloadFormat(), req.Payload); err != nil {
		return err
	}
	if err := l.checkHeaders(req.Headers); err != nil {
		return err
	}
	return l.waiting(ctx, "timeout", &req.Timeout, min(defaultCallTimeout, l.PollWait), time.Millisecond)
}

// waiting checks how long a call wants to wait, fills in the default, and ends the
// wait a little before the caller's deadline, so that the caller gets an answer.
func (l *limits) waiting(ctx context.Context, field string, d **durationpb.Duration, standard, least time.Duration) error {
	wait := standard
	if *d != nil {
		if err := checkDuration(reason.InvalidDuration, field, *d, least, l.PollWait); err != nil {
			return err
		}
		wait = (*d).AsDuration()
	}
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		wait = max(min(wait, left-min(left/10, pollMargin)), least)
	}
	*d = durationpb.New(wait)
	return nil
}

// PollCalls implements v1.CallServiceServer. Calls for a poller who is gone go to
// another.
func (f *Frontend) PollCalls(ctx context.Context, req *v1.PollCallsRequest) (resp *v1.PollCallsResponse, err error) {
	ctx, c, err := f.begin(ctx, mPollCalls, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if f.draining.Err() != nil {
		return nil, shuttingDown()
	}
	if err := f.checkPollCalls(ctx, req); err != nil {
		return nil, err
	}
	pollCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(f.draining, cancel)()
	resp, err = f.backend.PollCalls(pollCtx, req)
	if err != nil {
		return nil, c.whyEnded(ctx, req, err)
	}
	if err := c.abandoned(ctx, req); err != nil {
		f.UndoPoll(req, resp)()
		return nil, err
	}
	c.items(len(resp.Calls))
	return resp, nil
}

func (f *Frontend) checkPollCalls(ctx context.Context, req *v1.PollCallsRequest) error {
	l := f.limits.Load()
	if err := l.address(&req.Namespace, req.Queue); err != nil {
		return err
	}
	if err := l.checkIdentity(req.Identity); err != nil {
		return err
	}
	switch {
	case req.MaxCalls == 0:
		req.MaxCalls = 1
	case req.MaxCalls < 0 || int(req.MaxCalls) > l.PollTasks:
		return tooLarge(reason.InvalidMaxTasks, "max_calls", l.PollTasks, "max_calls is %d; it must be between 1 and %d", req.MaxCalls, l.PollTasks)
	}
	return l.waiting(ctx, "wait", &req.Wait, l.DefaultPollWait, 0)
}

func (f *Frontend) AnswerCalls(ctx context.Context, req *v1.AnswerCallsRequest) (resp *v1.AnswerCallsResponse, err error) {
	ctx, c, err := f.begin(ctx, mAnswerCalls, req)
	defer c.end(&err)
	if err != nil {
		return nil, err
	}
	if err := f.batch(&c, &req.Namespace, req.Queue, "answers", len(req.Answers)); err != nil {
		return nil, err
	}
	if err := f.limits.Load().checkIdentity(req.Identity); err != nil {
		return nil, err
	}
	var bad faults
	n, size := len(req.Answers), int64(0)
	for i, a := range req.Answers {
		if err := f.limits.Load().checkAnswer(a); err != nil {
			bad.add(i, n, err)
			continue
		}
		size += int64(len(a.Payload)) + itemOverhead
	}
	if err := c.hold(size); err != nil {
		return nil, err
	}
	results, err := fulfil(ctx, f, &c, req, &req.Answers, bad, f.backend.AnswerCalls, failedItem)
	if err != nil {
		return nil, err
	}
	return &v1.AnswerCallsResponse{Results: results}, nil
}

// checkAnswer checks one answer and cuts the text of its error.
func (l *limits) checkAnswer(a *v1.AnswerCallsRequest_Answer) error {
	if a == nil {
		return invalid(reason.InvalidRequest, "answers", "the answer is missing")
	}
	if err := checkToken(a.CallToken); err != nil {
		return err
	}
	if len(a.Payload) > l.PayloadBytes {
		return tooLarge(reason.PayloadTooLarge, "payload", l.PayloadBytes, "the answer's payload has %d bytes, but at most %d are allowed", len(a.Payload), l.PayloadBytes)
	}
	a.Error = api.CutError(a.Error, l.ErrorBytes)
	return checkFormat(a.GetPayloadFormat(), a.Payload)
}
