package queues

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// What a result means when the call was repeated, because the try before got no answer and may
// have got through.

// repeatedAdd takes back "already added" for the tasks that the partition has accepted since the call began, in unix
// nanoseconds: an earlier try has added those. Where the store cannot tell, the partition's answer stands.
func (q *Queues) repeatedAdd(ctx context.Context, id routing.Partition, tasks []*v1.TaskSpec, results []*v1.AddTasksResponse_Result, began int64) {
	if q.router == nil || !slices.ContainsFunc(results, (*v1.AddTasksResponse_Result).GetAlreadyAdded) {
		return
	}
	own, _ := ViewRows(ctx, q.router, q.BucketOf(id), router.CallMR, func(v *storage.View) (own []int, err error) {
		m, err := ViewMeta(v, id)
		if err != nil || m == nil {
			return nil, err
		}
		seen := map[routing.TaskID]bool{} // of two tasks with one id, only the first can be new
		for i, r := range results {
			task, _ := ParseUUID(tasks[i].GetId()) // the partition has parsed it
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
	reason.LeaseLost, reason.TaskAlreadyCompleted, reason.TaskDead, reason.TaskCancelled, reason.TaskExpired, reason.TaskMoved, reason.TaskNotFound,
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
