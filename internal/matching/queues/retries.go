package queues

import (
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// What a result means when the call was repeated, because the try before got no answer and may
// have got through.

// When the task has been completed, perhaps by an earlier lease's successor, the caller is told
// that it has: TASK_ALREADY_COMPLETED wants nothing of it. Of the others it is not known whether
// this very call ended the lease, or time did.

// leaseOver are the reasons that say that a lease is over.
var leaseOver = []string{
	reason.LeaseLost, reason.TaskAlreadyCompleted, reason.TaskDead, reason.TaskCancelled, reason.TaskExpired, reason.TaskNotFound,
}

// repeatedComplete: the task is completed, which is what was asked for.
func repeatedComplete(r *v1.ItemResult) *v1.ItemResult {
	if r.GetError().GetReason() == reason.TaskAlreadyCompleted {
		return &v1.ItemResult{}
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
