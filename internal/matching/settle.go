package matching

import (
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// end runs a Settle and explains each item that failed.
func (e *Engine) end(ctx context.Context, h *v1.PartitionHeader, namespace, queue string, c *partition.Settle, tokens func(i int) []byte) ([]*v1.ItemError, error) {
	id, err := background.PartitionOf(h, namespace, queue)
	if err != nil {
		return nil, err
	}
	parsed := slices.Grow(make([]routing.Token, 0, 1), len(c.Items)) // a single one stays on the stack
	for i := range c.Items {
		t, ok := routing.ParseToken(tokens(i))
		if !ok || t.Partition != id.Number || t.Sticky != id.Sticky {
			t = routing.Token{} // no partition has the uid 0
		}
		parsed = append(parsed, t)
		c.Items[i].Seq, c.Items[i].Nonce = t.Seq, t.Nonce
		c.Items[i].ID, c.Items[i].HasID = t.ID, true
	}
	var errs []*v1.ItemError
	fail := func(i int, err error) {
		if errs == nil {
			errs = make([]*v1.ItemError, len(c.Items))
		}
		errs[i] = reason.Item(err)
	}
	err = e.WithRunner(ctx, id, owner.ToUse, func(r *runner.Runner) error {
		for i := range c.Items {
			c.Items[i].Invalid = parsed[i].UID != r.UID()
		}
		if err := r.Do(ctx, c); err != nil {
			return err
		}
		// An expired lease is no longer in memory, so completing it takes a look at the store.
		if c.AcceptExpired {
			if err := e.completeLate(ctx, r, c); err != nil {
				return err
			}
		}
		c.Unread = steps.UnreadMessages(ctx, r, c)
		var lostItems []int
		var lostTokens []routing.Token
		for i := range c.Items {
			it := &c.Items[i]
			switch {
			case it.Invalid:
				fail(i, apierr.ErrInvalidToken)
			case it.Waits:
				fail(i, background.ErrMustWait)
			case it.Lost:
				lostItems = append(lostItems, i)
				lostTokens = append(lostTokens, parsed[i])
			}
		}
		if len(lostItems) == 0 {
			return nil
		}
		whys, err := e.whyLost(ctx, r, lostTokens)
		for k, why := range whys {
			fail(lostItems[k], why)
		}
		return err
	})
	return errs, err
}

// completeLate completes the tasks of the Lost items whose leases have expired, unless they were leased again or their
// timeouts have passed.
func (e *Engine) completeLate(ctx context.Context, r *runner.Runner, c *partition.Settle) error {
	var open []int
	for i := range c.Items {
		if c.Items[i].Lost && !c.Items[i].Invalid {
			open = append(open, i)
		}
	}
	full := e.Router.NoRoom(e.BucketOf(r.ID()))
	for len(open) > 0 {
		remove := &partition.Remove{}
		found, err := background.Lookup(ctx, r, func(v *storage.View) (found []int, _ error) {
			remove.Tasks, remove.Complete = nil, nil
			for _, i := range open {
				it := &c.Items[i]
				if t, until, ok, err := rows.FindLate(v, routing.Token{UID: r.UID(), Seq: it.Seq, Nonce: it.Nonce, ID: it.ID}); err != nil {
					return nil, err
				} else if ok && e.timeOf(r) < until {
					it.Waits = full && it.Value != nil && it.Value.Size() > partition.SmallWrite
					if it.Waits {
						continue
					}
					found, remove.Tasks = append(found, i), append(remove.Tasks, t.StoredTask)
					// The history has this attempt already, as one whose lease has expired.
					remove.Complete = append(remove.Complete, partition.Completion{Result: it.Value, Options: t.Body.Extensions.Options(), Attempt: rows.Attempt{Number: t.Attempt}, Kind: t.Body.Kind})
				}
			}
			return found, nil
		}, func(_ []int, look uint64) partition.AnyRequest {
			remove.Look = look
			return remove
		})
		if err != nil {
			return err
		}
		// A task that has changed may only have got the slot of its key.
		open = nil
		for k, i := range found {
			if c.Items[i].Lost = remove.Tasks[k].Changed; c.Items[i].Lost {
				open = append(open, i)
			} else {
				c.Items[i].HadSteps = remove.Tasks[k].Constraints.Has(rows.FlagSteps)
			}
		}
	}
	return nil
}

// timeOf reads the clock of a partition.
func (e *Engine) timeOf(r background.Partition) int64 {
	c := r.Clock(e.Now())
	return c.Now - c.Drift
}

// itemResults converts errors to results. The successful items share one value.
func itemResults(n int, errs []*v1.ItemError) []*v1.ItemResult {
	out := make([]*v1.ItemResult, n)
	ok := &v1.ItemResult{}
	for i := range out {
		out[i] = ok
		if errs != nil && errs[i] != nil {
			out[i] = &v1.ItemResult{Error: errs[i]}
		}
	}
	return out
}

func (e *Engine) PartitionCompleteTasks(ctx context.Context, preq *v1.PartitionCompleteTasksRequest) (*v1.PartitionCompleteTasksResponse, error) {
	req := preq.GetRequest()
	tokens := req.GetLeaseTokens()
	c := completions.Get().(*partition.Settle)
	c.Kind, c.AcceptExpired = partition.SettleComplete, req.GetAcceptExpired()
	c.Make(len(tokens))
	for i, result := range req.GetResults()[:min(len(req.GetResults()), len(tokens))] {
		c.Items[i].Value = convert.Value(result)
	}
	errs, err := e.end(ctx, preq.GetHeader(), req.GetNamespace(), req.GetQueue(), c, func(i int) []byte { return tokens[i] })
	if err != nil {
		return nil, err
	}
	unread := c.Unread
	reuseCompletion(c)
	var answer struct { // one allocation
		partition v1.PartitionCompleteTasksResponse
		v1.CompleteTasksResponse
	}
	answer.Results = itemResults(len(tokens), errs)
	for i, n := range unread {
		if n > 0 {
			answer.Results[i] = &v1.ItemResult{UnreadMessages: new(n)}
		}
	}
	answer.partition.Response = &answer.CompleteTasksResponse
	return &answer.partition, nil
}

func (e *Engine) PartitionReleaseTasks(ctx context.Context, preq *v1.PartitionReleaseTasksRequest) (*v1.PartitionReleaseTasksResponse, error) {
	req := preq.GetRequest()
	tokens := req.GetLeaseTokens()
	c := &partition.Settle{Kind: partition.SettleRelease, Unstarted: req.GetUnstarted()}
	c.Make(len(tokens))
	for i := range c.Items {
		c.Items[i].RetryDelay = req.GetDelay().AsDuration()
	}
	errs, err := e.end(ctx, preq.GetHeader(), req.GetNamespace(), req.GetQueue(), c, func(i int) []byte { return tokens[i] })
	if err != nil {
		return nil, err
	}
	return &v1.PartitionReleaseTasksResponse{Response: &v1.ReleaseTasksResponse{Results: itemResults(len(tokens), errs)}}, nil
}

func (e *Engine) PartitionFailTasks(ctx context.Context, preq *v1.PartitionFailTasksRequest) (*v1.PartitionFailTasksResponse, error) {
	req := preq.GetRequest()
	fs := req.GetFailures()
	c := &partition.Settle{Kind: partition.SettleFail}
	c.Make(len(fs))
	for i, f := range fs {
		it := &c.Items[i]
		it.ErrorText, it.NotRetryable = f.GetError(), f.GetNotRetryable()
		it.ErrorParts = convert.ErrorParts(f.GetErrorParts())
		it.FailedStep = f.FailedStep
		it.HasDelay, it.RetryDelay = f.GetRetryDelay() != nil, f.GetRetryDelay().AsDuration()
	}
	errs, err := e.end(ctx, preq.GetHeader(), req.GetNamespace(), req.GetQueue(), c, func(i int) []byte { return fs[i].GetLeaseToken() })
	if err != nil {
		return nil, err
	}
	resp := &v1.FailTasksResponse{}
	for i := range c.Items {
		r := &v1.FailTasksResponse_Result{}
		switch {
		case errs != nil && errs[i] != nil:
			r.Error = errs[i]
		case c.Items[i].Dead:
			r.State = v1.TaskState_TASK_STATE_DEAD
		case c.Items[i].Held && e.superseded(ctx, preq, c.Items[i].ID):
			r.State = v1.TaskState_TASK_STATE_SUPERSEDED
		default:
			r.State, r.RetryAt = v1.TaskState_TASK_STATE_RETRYING, convert.Timestamp(c.Items[i].At)
		}
		resp.Results = append(resp.Results, r)
	}
	return &v1.PartitionFailTasksResponse{Response: resp}, nil
}

// superseded reports whether a task that has just failed is known to have ended in favour of newer content.
func (e *Engine) superseded(ctx context.Context, preq *v1.PartitionFailTasksRequest, id routing.TaskID) bool {
	req := &v1.GetTaskRequest{Namespace: preq.GetRequest().GetNamespace(), Queue: preq.GetRequest().GetQueue(), Id: id.String()}
	// The failure is stored either way.
	got, _ := e.PartitionGetTask(ctx, &v1.PartitionGetTaskRequest{Header: preq.GetHeader(), Request: req})
	return got.GetResponse().GetTask().GetState() == v1.TaskState_TASK_STATE_SUPERSEDED
}

func (e *Engine) PartitionExtendLeases(ctx context.Context, preq *v1.PartitionExtendLeasesRequest) (*v1.PartitionExtendLeasesResponse, error) {
	req := preq.GetRequest()
	xs := req.GetExtensions()
	c := &partition.Settle{Kind: partition.SettleExtend}
	c.Make(len(xs))
	for i, x := range xs {
		c.Items[i].LeaseTime = x.GetLeaseTime().AsDuration()
		c.Items[i].Begin = x.GetBegin()
		c.Items[i].Last = x.GetLast()
		c.Items[i].DeferTimeout = x.GetDeferTimeout().AsDuration()
	}
	errs, err := e.end(ctx, preq.GetHeader(), req.GetNamespace(), req.GetQueue(), c, func(i int) []byte { return xs[i].GetLeaseToken() })
	if err != nil {
		return nil, err
	}
	resp := &v1.ExtendLeasesResponse{}
	jumps := e.Now() - e.Monotonic()
	for i := range c.Items {
		r := &v1.ExtendLeasesResponse_Result{LeaseDeadline: convert.Timestamp(c.Items[i].At + jumps)}
		if errs != nil && errs[i] != nil {
			r = &v1.ExtendLeasesResponse_Result{Error: errs[i]}
		}
		resp.Results = append(resp.Results, r)
	}
	return &v1.PartitionExtendLeasesResponse{Response: resp}, nil
}
