package fanout

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// pollCompletions takes the completions of a poll to their partitions. Those that have the same owner as the poll's first
// partition are piggybacked on it. The others, and those that come back undone, go in a call of their own beside the poll.
//
// Invariant: once split has run, each item is either piggybacked or in exactly one separate call, and only that path writes its
// result. So results needs no lock, and is complete when the poll and the separate calls have returned.
type pollCompletions struct {
	q           *Queues
	req         *v1.CompleteTasksRequest
	results     []*v1.ItemResult
	begun       bool
	piggybacked []int // the items that are with the poll
	separate    sync.WaitGroup
}

// completeAndPoll is PollTasks for a request with completions.
func (q *Queues) completeAndPoll(ctx context.Context, req *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	c := &pollCompletions{q: q, req: req.Complete, results: make([]*v1.ItemResult, len(req.Complete.GetLeaseTokens()))}
	resp, err := q.pollTasks(ctx, withWait(req, req.GetWait().AsDuration()), &pollTurns{completions: c})
	if err != nil && !c.begun {
		return nil, err
	}
	if err != nil {
		// The error would say that nothing was done. If it lasts, the next poll gets it.
		c.handleAnswer(ctx, nil)
		resp = q.emptyInsteadOf(req, err)
	}
	c.separate.Wait()
	resp.Completed = &v1.CompleteTasksResponse{Results: c.results}
	return resp, nil
}

// split returns the completions that go with a poll of a partition, and sends the others. It does so once, and then returns nil.
func (c *pollCompletions) split(ctx context.Context, polled routing.Partition) *v1.CompleteTasksRequest {
	if c == nil || c.begun {
		return nil
	}
	c.begun = true
	var others []int
	last := int32(-1)
	sameOwner := false
	for i, token := range c.req.LeaseTokens {
		t, ok := routing.ParseToken(token)
		ok = ok && t.Sticky == polled.Sticky && t.Partition >= 0 && t.Partition < routing.MaxPartitions
		if ok && t.Partition != last {
			id := polled
			id.Number = t.Partition
			last = t.Partition
			sameOwner = c.q.sameOwner(id, polled)
		}
		if ok && sameOwner {
			c.piggybacked = append(c.piggybacked, i)
		} else {
			others = append(others, i)
		}
	}
	c.sendSeparately(ctx, others, false)
	if c.piggybacked == nil {
		return nil
	}
	return someCompletions(c.req, c.piggybacked)
}

// handleAnswer takes the answer to the poll, which is nil after an error.
func (c *pollCompletions) handleAnswer(ctx context.Context, resp *v1.PartitionPollTasksResponse) {
	if c == nil || c.piggybacked == nil {
		return
	}
	var undone []int
	done := resp.GetCompleted()
	unread := resp.GetCompletedUnread()
	ok := &v1.ItemResult{}
	for n, i := range c.piggybacked {
		switch {
		case n >= len(done) || !done[n]:
			undone = append(undone, i)
		case n < len(unread) && unread[n] > 0:
			c.results[i] = &v1.ItemResult{UnreadMessages: &unread[n]}
		default:
			c.results[i] = ok
		}
	}
	c.piggybacked = nil
	c.sendSeparately(ctx, undone, resp == nil || resp.CompletedUnsure)
}

// sendSeparately completes items in the background. repeated says that an earlier try may have done that. An error becomes that of the
// items, because the poll may have leased tasks.
func (c *pollCompletions) sendSeparately(ctx context.Context, items []int, repeated bool) {
	if items == nil {
		return
	}
	c.separate.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, separateTimeout)
		defer cancel()
		resp, err := c.q.CompleteTasks(ctx, someCompletions(c.req, items))
		for n, i := range items {
			switch {
			case err != nil:
				c.results[i] = refusedItem(reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "the task may not be completed; complete it again: %v", err))
			case repeated:
				c.results[i] = repeatedComplete(resp.Results[n])
			default:
				c.results[i] = resp.Results[n]
			}
		}
	})
}

// separateTimeout is how long the tasks of a poll wait for completions whose partition is in trouble.
const separateTimeout = time.Second

// someCompletions returns the request for some of its items, or for all if items is nil.
func someCompletions(req *v1.CompleteTasksRequest, items []int) *v1.CompleteTasksRequest {
	if items == nil || len(items) == len(req.LeaseTokens) {
		return req
	}
	part := &v1.CompleteTasksRequest{Namespace: req.Namespace, Queue: req.Queue, LeaseTokens: pick(req.LeaseTokens, items), AcceptExpired: req.AcceptExpired}
	if len(req.Results) > 0 {
		part.Results = pick(req.Results, items)
	}
	return part
}

// sameOwner reports whether two partitions are known to be on the same node.
func (q *Queues) sameOwner(a, b routing.Partition) bool {
	if q.namer == nil {
		return q.isLocal(a) && q.isLocal(b)
	}
	name := q.namer.OwnerName(a)
	return name != "" && (a == b || name == q.namer.OwnerName(b))
}
