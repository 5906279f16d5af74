package frontend

import (
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// undoTime bounds handing back what a poll took.
const undoTime = 5 * time.Second

// UndoPoll returns a function that hands back the tasks or calls in the response to a poll, or nil for any other response. That
// costs no attempt. Call it only if the worker cannot have received the response. It keeps no payload in memory.
func (f *Frontend) UndoPoll(req, resp any) func() {
	switch resp := resp.(type) {
	case *v1.PollTasksResponse:
		poll := req.(*v1.PollTasksRequest)
		back := &v1.ReleaseTasksRequest{Namespace: poll.Namespace, Queue: poll.Queue, LeaseTokens: make([][]byte, len(resp.Tasks))}
		for i, t := range resp.Tasks {
			back.LeaseTokens[i] = t.LeaseToken
		}
		return func() { f.handBack(back) }
	case *v1.PollCallsResponse:
		poll := req.(*v1.PollCallsRequest)
		back := &v1.AnswerCallsRequest{Namespace: poll.Namespace, Queue: poll.Queue, Identity: poll.Identity}
		for _, call := range resp.Calls {
			back.Answers = append(back.Answers, &v1.AnswerCallsRequest_Answer{CallToken: call.CallToken, Declined: true})
		}
		return func() { f.decline(back) }
	}
	return nil
}

func (f *Frontend) handBack(req *v1.ReleaseTasksRequest) {
	if len(req.LeaseTokens) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), undoTime)
	defer cancel()
	if _, err := f.backend.ReleaseTasks(ctx, req); err != nil {
		f.logger.Warn("a poller did not get its response; its tasks stay leased until it abandons the poll or their leases expire",
			"namespace", req.Namespace, "queue", req.Queue, "tasks", len(req.LeaseTokens), "err", err)
	}
}

func (f *Frontend) decline(req *v1.AnswerCallsRequest) {
	if len(req.Answers) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), undoTime)
	defer cancel()
	if _, err := f.backend.AnswerCalls(ctx, req); err != nil {
		f.logger.Warn("a poller did not get its response; its calls wait until their callers time out",
			"namespace", req.Namespace, "queue", req.Queue, "calls", len(req.Answers), "err", err)
	}
}
