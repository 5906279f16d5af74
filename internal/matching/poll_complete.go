package matching

import (
	"context"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// pollCompletions are the completions that have come with a poll. Only the plain case is handled here, a lease that is still valid.
// The caller sends all others again, to PartitionCompleteTasks, which can explain them.
type pollCompletions struct {
	parts []completionPart
	// These are as in PartitionPollTasksResponse.
	done   []bool
	unread []int32
	unsure bool
}

// completionPart is the share of one partition.
type completionPart struct {
	runner *runner.Runner
	items  []int // indexes into the request
	settle *partition.Settle
	sent   bool
}

// prepareCompletions loads the partitions of the tokens, which belong to the queue of polled.
func (e *Engine) prepareCompletions(ctx context.Context, polled routing.Partition, req *v1.CompleteTasksRequest) (c pollCompletions) {
	tokens := req.GetLeaseTokens()
	if len(tokens) == 0 {
		return c
	}
	c.done = make([]bool, len(tokens))
	for i, token := range tokens {
		t, ok := routing.ParseToken(token)
		if !ok || t.Sticky != polled.Sticky || t.Partition < 0 || (t.Sticky != "" && t.Partition != 0) {
			continue
		}
		at := slices.IndexFunc(c.parts, func(p completionPart) bool { return p.runner.ID().Number == t.Partition })
		if at < 0 {
			id := polled
			id.Number = t.Partition
			r, err := e.Runner(ctx, id, owner.ToUse)
			if err != nil {
				break
			}
			at = len(c.parts)
			c.parts = append(c.parts, completionPart{runner: r})
		}
		c.parts[at].items = append(c.parts[at].items, i)
	}
	for k := range c.parts {
		p := &c.parts[k]
		p.settle = completions.Get().(*partition.Settle)
		p.settle.Kind = partition.SettleComplete
		p.settle.Make(len(p.items))
		for n, i := range p.items {
			t, _ := routing.ParseToken(tokens[i])
			it := &p.settle.Items[n]
			it.Seq = t.Seq
			it.Nonce = t.Nonce
			it.ID = t.ID
			it.HasID = true
			it.Invalid = t.UID != p.runner.UID()
			if i < len(req.Results) {
				it.Value = convert.Value(req.Results[i])
			}
		}
	}
	return c
}

// submitBefore submits the completions that have not been sent yet, and then calls poll.
// Both happen in one runner.Group, so that the completions and the new leases can share a sync. poll must not block.
func (c *pollCompletions) submitBefore(env *runner.Env, poll func() error) error {
	if len(c.parts) == 0 {
		return poll()
	}
	group := env.Group()
	defer group.End()
	for k := range c.parts {
		if p := &c.parts[k]; !p.sent {
			p.sent = group.Submit(p.runner, p.settle) == nil
		}
	}
	return poll()
}

// wait returns when the completions are durable, and reports whether all of them have succeeded.
func (c *pollCompletions) wait(ctx context.Context) bool {
	for _, p := range c.parts {
		if !p.sent {
			continue
		}
		if runner.Wait(ctx, p.settle) != nil {
			// The write may still take effect, and the partition may still use the request, which therefore is not reused.
			c.unsure = true
			continue
		}
		for n, i := range p.items {
			it := &p.settle.Items[n]
			c.done[i] = !it.Lost && !it.Invalid && !it.Waits
		}
		for n, unread := range steps.UnreadMessages(ctx, p.runner, p.settle) {
			if c.unread == nil {
				c.unread = make([]int32, len(c.done))
			}
			c.unread[p.items[n]] = unread
		}
		reuseCompletion(p.settle)
	}
	return !slices.Contains(c.done, false)
}
