package fanout

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// RedriveDeadTasks makes dead tasks ready again; see QueueService. It works in chunks, so an interrupted
// call may have redriven some tasks.
func (q *Queues) RedriveDeadTasks(ctx context.Context, req *v1.RedriveDeadTasksRequest) (*v1.RedriveDeadTasksResponse, error) {
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	r := redrive{q: q, id: routing.Root(req.GetNamespace(), req.GetQueue()), partitions: queuerow.CountsOf(row).GetRead(), skipHandled: req.GetSkipHandled()}
	if to := req.GetToQueue(); to != "" && to != req.GetQueue() {
		// A mistyped name must not create a queue that nobody polls.
		if _, err := q.GetRow(ctx, req.GetNamespace(), to); err != nil {
			return nil, err
		}
		if err := q.checkNoMoveFrom(ctx, r.id); err != nil {
			return nil, err
		}
		r.to = to
	}
	switch {
	case len(req.GetIds()) > 0:
		err = r.byID(ctx, req.GetIds(), req.GetLimit())
	case !req.GetAll():
	case req.GetLimit() > 0:
		err = r.longest(ctx, req.GetLimit())
	default:
		err = r.all(ctx)
	}
	if err != nil {
		return nil, r.done.failed("redrive", err)
	}
	return &v1.RedriveDeadTasksResponse{Redriven: r.done.tasks.Load(), Handled: countOrNil(r.handled.Load())}, nil
}

// redrive is one call of RedriveDeadTasks.
type redrive struct {
	q           *Queues
	id          routing.Partition
	partitions  int32
	to          string // another queue, or empty
	done        progress
	skipHandled bool
	handled     atomic.Int64
}

// call sends a partition its part of the request. With look, nothing is redriven.
func (r *redrive) call(ctx context.Context, n int32, part *v1.RedriveDeadTasksRequest, look bool) (resp *v1.RedrivePartitionResponse, err error) {
	part.Namespace, part.Queue, part.ToQueue = r.id.Namespace, r.id.Queue, r.to
	part.SkipHandled = r.skipHandled
	var unsure error // from an attempt that may have succeeded
	// A repetition would take the next tasks, and so exceed the limit.
	once := part.GetLimit() > 0
	err = r.q.callRemaining(ctx, r.id.Sibling(n), func(peer v1.MatchingServiceServer) (err error) {
		resp, err = peer.RedrivePartition(ctx, &v1.RedrivePartitionRequest{Partition: n, Request: part, Look: look})
		if look {
			return err
		}
		r.done.note(resp.GetRedriven(), err)
		if !once || !r.skipHandled { // Otherwise the first look has counted them.
			r.handled.Add(resp.GetHandled())
		}
		if reason.Of(err) == reason.OutcomeUnknown {
			if unsure = err; once {
				return nil
			}
		}
		return err
	})
	switch {
	case unsure == nil:
	case once:
		err = unsure
	case reason.Of(err) == reason.TaskNotFound:
		err = errRedriveUnknown
	}
	return resp, err
}

// death is a dead task that a partition has found.
type death struct {
	at        int64
	partition int32
	id        string // only if the caller has named it
}

// earliest sorts deaths by their time, and returns the first n.
func earliest(all []death, n int64) []death {
	slices.SortFunc(all, func(a, b death) int { return cmp.Compare(a.at, b.at) })
	return all[:min(int64(len(all)), n)]
}

// byID redrives the tasks that a caller has named. It looks for all of them before it redrives the first, since a
// caller who is told that one is not dead assumes that nothing was changed.
func (r *redrive) byID(ctx context.Context, ids []string, limit int64) error {
	var all []death
	for n := range r.partitions {
		if len(ids) == 0 {
			break
		}
		resp, err := r.call(ctx, n, &v1.RedriveDeadTasksRequest{Ids: ids}, true)
		if err != nil {
			return err
		}
		if resp == nil { // the partition is gone
			continue
		}
		for i, id := range resp.GetFound() {
			all = append(all, death{resp.GetDeadAt()[i], n, id})
		}
		ids = resp.GetNotFound()
	}
	if len(ids) > 0 {
		return reason.New(codes.NotFound, reason.TaskNotFound, map[string]string{"queue": r.id.Queue, "task": ids[0]},
			"task %s is not in queue %q, or has ended; only dead tasks can be redriven", ids[0], r.id.Queue)
	}
	if limit > 0 {
		all = earliest(all, limit)
	}
	here := make([][]string, r.partitions)
	for _, d := range all {
		here[d.partition] = append(here[d.partition], d.id)
	}
	for n, ids := range here {
		if len(ids) > 0 {
			if _, err := r.call(ctx, int32(n), &v1.RedriveDeadTasksRequest{Ids: ids}, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// all redrives all tasks that are dead now.
func (r *redrive) all(ctx context.Context) error {
	return r.q.changeEach(ctx, r.partitions, func(n int32) error {
		_, err := r.call(ctx, n, &v1.RedriveDeadTasksRequest{All: true}, false)
		return err
	})
}

// longest redrives the tasks that have been dead longest. Each partition says when its own died, and then each is told
// how many of them are among the first.
func (r *redrive) longest(ctx context.Context, limit int64) error {
	for r.done.tasks.Load() < limit {
		before := r.done.tasks.Load()
		var mu sync.Mutex
		var all []death
		err := r.q.each(ctx, r.partitions, func(ctx context.Context, n int32) error {
			resp, err := r.call(ctx, n, &v1.RedriveDeadTasksRequest{All: true, Limit: limit - before}, true)
			if before == 0 {
				r.handled.Add(resp.GetHandled())
			}
			mu.Lock()
			defer mu.Unlock()
			for _, at := range resp.GetDeadAt() {
				all = append(all, death{at: at, partition: n})
			}
			if int64(len(all))/2 > limit-before {
				all = earliest(all, limit-before)
			}
			return err
		})
		if err != nil {
			return err
		}
		shares := make([]int64, r.partitions)
		for _, d := range earliest(all, limit-before) {
			shares[d.partition]++
		}
		err = r.q.changeEach(ctx, r.partitions, func(n int32) error {
			if shares[n] == 0 {
				return nil
			}
			_, err := r.call(ctx, n, &v1.RedriveDeadTasksRequest{All: true, Limit: shares[n]}, false)
			return err
		})
		if err != nil {
			return err
		}
		// Partitions list a limited number of tasks, so there may be more. But if nothing was found, or others have
		// redriven it meanwhile, this is the end.
		if r.done.tasks.Load() == before {
			break
		}
	}
	return nil
}

// countOrNil leaves a count of 0 out of a response.
func countOrNil(n int64) *int64 {
	if n == 0 {
		return nil
	}
	return &n
}
