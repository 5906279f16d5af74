package fanout

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// A batch can span partitions, and some may accept their part while others refuse theirs. The caller must
// then not be told that nothing was done: it would add the same work again under new ids.

// split sends the items of a request to where they belong, all groups at the same time, and puts the
// results into their places in out. Those of a group that fails stay as they are. The error is a refusal
// only if all groups that failed were refused.
func split[K comparable, R any](groups map[K][]int, out []R, send func(to K, items []int) ([]R, error)) error {
	var (
		wg             sync.WaitGroup
		mu             sync.Mutex
		failed, unsure error
	)
	for to, items := range groups {
		wg.Go(func() {
			results, err := send(to, items)
			if err == nil {
				for k, r := range results { // no other group has these places
					out[items[k]] = r
				}
				return
			}
			mu.Lock()
			defer mu.Unlock()
			failed = err
			if earlier, ok := errors.AsType[*unsureError](err); ok {
				unsure = earlier.unsure
			} else if !reason.Retryable(reason.Of(err)) {
				unsure = err
			}
		})
	}
	wg.Wait()
	return orUnsure(failed, unsure)
}

// partly returns the error for a batch of which other parts may have taken effect, or nil if err is.
func partly(err error) error {
	if err == nil {
		return nil
	}
	unsure := reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "a part of the batch was refused; repeat the same request: %v", err)
	if reason.Retryable(reason.Of(err)) {
		return unsure
	}
	return orUnsure(err, unsure)
}

// partlyAdded returns the error for a batch in which err kept the tasks without a result from being added.
// It returns nil if it could give each of them an error of its own.
func partlyAdded(req *v1.AddTasksRequest, results []*v1.AddTasksResponse_Result, err error) error {
	if !slices.ContainsFunc(results, func(r *v1.AddTasksResponse_Result) bool { return r != nil }) {
		return err
	}
	// A disk stays full for long, so repeating the request would not tell the caller which tasks are stored.
	if reason.Of(err) != reason.DiskFull && (!req.GetItemErrors() || reason.From(err).Code() != codes.Unavailable) {
		return partly(err)
	}
	for i, r := range results {
		if r == nil {
			results[i] = &v1.AddTasksResponse_Result{Id: req.GetTasks()[i].GetId(), Error: reason.Item(err)}
		}
	}
	return nil
}

// progress is what a purge or a redrive has done so far. It is safe for concurrent use.
type progress struct {
	tasks  atomic.Int64
	unsure atomic.Bool // a partition may have changed more tasks
}

// note takes the answer of a partition.
func (p *progress) note(tasks int64, err error) {
	p.tasks.Add(tasks)
	if reason.Of(err) == reason.OutcomeUnknown {
		p.unsure.Store(true)
	}
}

// failed returns the error for the caller, who would take a refusal to mean that nothing was done.
func (p *progress) failed(operation string, err error) error {
	if p.tasks.Load() == 0 && !p.unsure.Load() {
		return err
	}
	cause := reason.From(err)
	return reason.New(codes.Unavailable, reason.OutcomeUnknown, cause.Meta(),
		"the %s stopped partway, after %d or more tasks: %v", operation, p.tasks.Load(), cause)
}

// changeEach is each for calls that change tasks. After an error no more of them begin, but those under way are not
// cancelled, because nobody would know what they have done.
func (q *Queues) changeEach(ctx context.Context, n int32, fn func(n int32) error) error {
	return q.each(ctx, n, func(ctx context.Context, n int32) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return fn(n)
	})
}

// The functions below interpret the result of a repeated call, whose earlier try got no answer but may have taken
// effect.

// repeatedAdd takes back "already added" for the tasks that the partition has accepted since the call began, in unix
// nanoseconds: an earlier try has added those. Where the store cannot tell, the partition's answer stands.
func (q *Queues) repeatedAdd(ctx context.Context, id routing.Partition, tasks []*v1.TaskSpec, results []*v1.AddTasksResponse_Result, began int64) {
	if q.router == nil || !slices.ContainsFunc(results, (*v1.AddTasksResponse_Result).GetAlreadyAdded) {
		return
	}
	own, _ := views.Rows(ctx, q.router, q.BucketOf(id), router.CallMR, func(v *storage.View) (own []int, err error) {
		m, err := views.Meta(v, id)
		if err != nil || m == nil {
			return nil, err
		}
		seen := map[routing.TaskID]bool{} // of two tasks with one id, only the first can be new
		for i, r := range results {
			task, _ := apierr.ParseUUID(tasks[i].GetId()) // the partition has parsed it
			if r.GetAlreadyAdded() && !seen[task] {
				row, ok, err := rows.GetID(v, m.UID, task)
				if err != nil {
					return nil, err
				}
				if ok && row.AddedAt >= began {
					own = append(own, i)
				}
			}
			seen[task] = true
		}
		return own, nil
	})
	for _, i := range own {
		results[i].AlreadyAdded = false
	}
}

// A repeated call that finds its lease over cannot tell whether its own first try has ended it, or time
// and another worker have. Success and refusal could both be false, so the outcome is reported as unknown.

// leaseOver are the reasons that say that a lease is over.
var leaseOver = []string{
	reason.LeaseLost, reason.TaskAlreadyCompleted, reason.TaskDead, reason.TaskCancelled, reason.TaskExpired, reason.TaskMoved, reason.TaskSuperseded,
	reason.TaskNotFound,
}

func repeatedComplete(r *v1.ItemResult) *v1.ItemResult {
	if r.GetError().GetReason() == reason.TaskAlreadyCompleted {
		return refusedItem(errEndUnknown)
	}
	return r
}

func repeatedRelease(r *v1.ItemResult) *v1.ItemResult {
	if slices.Contains(leaseOver, r.GetError().GetReason()) {
		return refusedItem(errEndUnknown)
	}
	return r
}

func repeatedFail(r *v1.FailTasksResponse_Result) *v1.FailTasksResponse_Result {
	if slices.Contains(leaseOver, r.GetError().GetReason()) {
		return &v1.FailTasksResponse_Result{Error: reason.Item(errEndUnknown)}
	}
	return r
}

var errRedriveUnknown = reason.New(codes.Unavailable, reason.OutcomeUnknown, nil,
	"the task is no longer dead: it was redriven by an earlier attempt of this request, or by another request")

var errEndUnknown = reason.New(codes.Unavailable, reason.OutcomeUnknown, nil,
	"the lease has ended: either an earlier attempt of this request ended it, or it had already expired")
