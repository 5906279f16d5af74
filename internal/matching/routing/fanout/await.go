package fanout

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// The calls that wait for something to happen to tasks, which may be in several partitions.

type awaited = v1.AwaitTasksResponse_Result

// AwaitOver reports whether there is nothing to wait for in the result of an item, which may be nil.
func AwaitOver(r *awaited) bool {
	switch r.GetTask().GetState() {
	case v1.TaskState_TASK_STATE_DELAYED, v1.TaskState_TASK_STATE_READY, v1.TaskState_TASK_STATE_LEASED,
		v1.TaskState_TASK_STATE_RETRYING, v1.TaskState_TASK_STATE_HELD:
		return false
	}
	return r != nil
}

// AwaitSatisfied reports whether the results of its items end a wait.
func AwaitSatisfied(req *v1.AwaitTasksRequest, results []*awaited) bool {
	over := 0
	for i, r := range results {
		progress := r.GetTask().GetProgress()
		if r.GetError() != nil || req.GetWithProgress() && progress != nil && progress.GetUpdatedAt().AsTime().After(req.GetTasks()[i].GetProgressAfter().AsTime()) {
			return true
		}
		if AwaitOver(r) {
			over++
		}
	}
	return over == len(results) || over > 0 && !req.GetAll()
}

// AwaitRoom counts the bytes of the tasks that are done in a response.
type AwaitRoom int

// Full reports whether Fit would cut a task that is done.
func (used AwaitRoom) Full() bool { return used >= api.AwaitBytes }

// Fit returns r, or only the state of its task if there is no room for it. A task that is not done has short errors.
func (used *AwaitRoom) Fit(r *awaited) *awaited {
	switch t := r.GetTask(); {
	case !r.GetDone():
		if t != nil {
			t.LastError, t.Death = t.ErrorHeadline, nil
		}
	case used.Full():
		return &awaited{Task: &v1.Task{Id: t.Id, Namespace: t.Namespace, Queue: t.Queue, State: t.State}}
	default:
		*used += AwaitRoom(proto.Size(t))
	}
	return r
}

// await is a call of AwaitTasks.
type await struct {
	q       *Queues
	req     *v1.AwaitTasksRequest
	at      []int32 // the partition of each task, as far as that is known
	results []*awaited
}

// AwaitTasks waits for tasks; see TaskService.
func (q *Queues) AwaitTasks(ctx context.Context, req *v1.AwaitTasksRequest) (*v1.AwaitTasksResponse, error) {
	until, n := time.Now().Add(req.GetWait().AsDuration()), len(req.GetTasks())
	_, k, err := q.partitionsOf(ctx, req.GetNamespace(), req.GetQueue(), false)
	if err != nil {
		return nil, err
	}
	a := &await{q, req, make([]int32, n), make([]*awaited, n)}
	for i, item := range req.GetTasks() {
		id, err := apierr.ParseUUID(item.GetId())
		if err != nil {
			return nil, err
		}
		if a.at[i] = k.writeTo(id); item.GetKey() != "" {
			a.at[i] = likelyHome(id, item.GetKey(), k.counts)
		}
	}
	// A partition answers at once if it lacks a task. With several, all tasks are found first, so that each has a result when
	// one partition ends the wait.
	first := until
	if slices.Min(a.at) != slices.Max(a.at) {
		first = time.Time{}
	}
	if err := a.ask(ctx, first); err != nil {
		return nil, err
	}
	if err := a.findMissing(ctx); err != nil {
		return nil, err
	}
	if !AwaitSatisfied(req, a.results) && time.Now().Before(until) {
		if err := a.ask(ctx, until); err != nil {
			return nil, err
		}
	}
	var room AwaitRoom
	for i, r := range a.results {
		a.results[i] = room.Fit(r)
	}
	return &v1.AwaitTasksResponse{Results: a.results}, nil
}

// ask has the partitions wait for the tasks that have not ended.
func (a *await) ask(ctx context.Context, until time.Time) error {
	groups := map[int32][]int{}
	for i, r := range a.results {
		if !AwaitOver(r) {
			groups[a.at[i]] = append(groups[a.at[i]], i)
		}
	}
	all := until.IsZero() || a.req.GetAll() && !a.req.GetWithProgress()
	return gather(ctx, groups, all, func(ctx context.Context, n int32, items []int) error {
		return a.q.callRemaining(ctx, routing.Root(a.req.GetNamespace(), a.req.GetQueue()).Sibling(n), func(peer v1.MatchingServiceServer) error {
			return a.askPeer(ctx, peer, &v1.PartitionHeader{Partition: n}, items, until)
		})
	})
}

func (a *await) request(h *v1.PartitionHeader, items []int, until time.Time) *v1.PartitionAwaitTasksRequest {
	return &v1.PartitionAwaitTasksRequest{Header: h, Request: &v1.AwaitTasksRequest{
		Namespace: a.req.GetNamespace(), Queue: a.req.GetQueue(), Tasks: pick(a.req.GetTasks(), items),
		Wait: waitUntil(until), All: a.req.GetAll(), WithProgress: a.req.GetWithProgress(),
	}}
}

func (a *await) askPeer(ctx context.Context, peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int, until time.Time) error {
	resp, err := peer.PartitionAwaitTasks(ctx, a.request(h, items, until))
	for k, r := range resp.GetResponse().GetResults() {
		a.results[items[k]], a.at[items[k]] = r, h.GetPartition()
	}
	return err
}

// findMissing searches all partitions for the tasks that were not where they were expected, or whose ids newer tasks have taken.
func (a *await) findMissing(ctx context.Context) error {
	var missing, old []int
	for i, r := range a.results {
		if r.GetTask() == nil {
			missing = append(missing, i)
		} else if outcomeOf(r.Task).reusable(a.q.now()) {
			old = append(old, i)
		}
	}
	missing = a.maybeElsewhere(ctx, missing)
	replaced, err := a.replaced(ctx, old)
	if missing = append(missing, replaced...); err != nil || len(missing) == 0 {
		return err
	}
	return a.q.each(ctx, int32(len(missing)), func(ctx context.Context, k int32) error { return a.find(ctx, missing[k]) })
}

// maybeElsewhere leaves out the missing items that no partition knows. It takes one call to each partition, where find takes
// that for each item. In case of doubt it returns them all.
func (a *await) maybeElsewhere(ctx context.Context, items []int) []int {
	if len(items) < 2 {
		return items
	}
	x, err := a.q.currentExtent(ctx, a.req.GetNamespace(), a.req.GetQueue())
	if err != nil || x.stored > x.GetRead() {
		return items
	}
	known := make([]atomic.Bool, len(a.results))
	err = a.q.each(ctx, x.GetRead(), func(ctx context.Context, n int32) error {
		unasked := slices.DeleteFunc(slices.Clone(items), func(i int) bool { return a.at[i] == n })
		if len(unasked) == 0 {
			return nil
		}
		return a.q.callOwner(ctx, routing.Root(a.req.GetNamespace(), a.req.GetQueue()).Sibling(n), func(peer v1.MatchingServiceServer) error {
			resp, err := peer.PartitionAwaitTasks(ctx, a.request(&v1.PartitionHeader{Partition: n}, unasked, time.Time{}))
			for k, r := range resp.GetResponse().GetResults() {
				if r.GetTask() != nil {
					known[unasked[k]].Store(true)
				}
			}
			return err
		})
	})
	return slices.DeleteFunc(items, func(i int) bool { return err == nil && a.results[i] != nil && !known[i].Load() })
}

// replaced returns those of some items whose ids lead to newer tasks than their results. It takes one call to each partition.
func (a *await) replaced(ctx context.Context, items []int) ([]int, error) {
	if items == nil {
		return nil, nil
	}
	x, err := a.q.currentExtent(ctx, a.req.GetNamespace(), a.req.GetQueue())
	if err != nil {
		return nil, err
	}
	items = slices.DeleteFunc(items, func(i int) bool { return !x.doubts(outcomeOf(a.results[i].Task), a.q.now()) })
	if len(items) == 0 {
		return nil, nil
	}
	ids := make([]routing.TaskID, len(items))
	for k, i := range items {
		ids[k], _ = apierr.ParseUUID(a.req.GetTasks()[i].GetId()) // AwaitTasks has parsed it
	}
	places, err := a.q.locate(ctx, routing.Root(a.req.GetNamespace(), a.req.GetQueue()), x, ids)
	var replaced []int
	for k, i := range items {
		if at, ok := places[ids[k]]; ok && at.replaces(outcomeOf(a.results[i].Task), a.at[i]) {
			replaced = append(replaced, i)
		}
	}
	return replaced, err
}

func (a *await) find(ctx context.Context, i int) error {
	namespace, queue, item := a.req.GetNamespace(), a.req.GetQueue(), a.req.GetTasks()[i]
	err := a.q.find(ctx, namespace, queue, item.GetId(), item.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		if err := a.askPeer(ctx, peer, h, []int{i}, time.Time{}); err != nil {
			return outcome{}, err
		} else if a.results[i].GetTask() == nil {
			return outcome{}, apierr.TaskNotFound(queue, item.GetId())
		}
		return outcomeOf(a.results[i].Task), nil
	})
	if reason.Of(err) != reason.TaskNotFound {
		return err
	}
	a.results[i] = &awaited{Error: reason.Item(err)}
	id, _ := apierr.ParseUUID(item.GetId()) // find has parsed it
	f, ok, err := a.q.leftBehind(ctx, namespace, queue, id, 1)
	if ok && !f.Kept.HasResult() {
		a.results[i] = &awaited{Task: convert.EndedTask(&f, routing.Root(namespace, queue)), Done: true}
	}
	return err
}

func waitUntil(until time.Time) *durationpb.Duration {
	return durationpb.New(max(time.Until(until), 0))
}

// gather calls fn for all groups at the same time. The first to fail breaks off the others, and so does the first to
// succeed, unless all is set.
func gather[K comparable](ctx context.Context, groups map[K][]int, all bool, fn func(ctx context.Context, to K, items []int) error) (err error) {
	if len(groups) == 1 {
		for to, items := range groups {
			return fn(ctx, to, items)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	var first sync.Once
	for to, items := range groups {
		wg.Go(func() {
			if failure := fn(ctx, to, items); failure != nil || !all {
				first.Do(func() { err = failure; cancel() })
			}
		})
	}
	wg.Wait()
	return err
}

// WatchLeases waits for the end of a lease; see TaskService.
func (q *Queues) WatchLeases(ctx context.Context, req *v1.WatchLeasesRequest) (*v1.WatchLeasesResponse, error) {
	tokens, until := req.GetLeaseTokens(), time.Now().Add(req.GetWait().AsDuration())
	results := slices.Repeat([]*v1.ItemResult{{}}, len(tokens))
	one, groups := byPartition(req.GetNamespace(), req.GetQueue(), len(tokens), func(i int) []byte { return tokens[i] })
	if groups == nil {
		groups = map[routing.Partition][]int{}
		for i := range tokens {
			groups[one] = append(groups[one], i)
		}
	}
	err := gather(ctx, groups, req.GetWait().AsDuration() == 0, func(ctx context.Context, id routing.Partition, items []int) error {
		err := q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) error {
			resp, err := peer.PartitionWatchLeases(ctx, &v1.PartitionWatchLeasesRequest{
				Header:  &v1.PartitionHeader{Partition: id.Number, StickyWorker: id.Sticky},
				Request: &v1.WatchLeasesRequest{Namespace: id.Namespace, Queue: id.Queue, LeaseTokens: pick(tokens, items), Wait: waitUntil(until)},
			})
			for k, r := range resp.GetResponse().GetResults() {
				results[items[k]] = r
			}
			return err
		})
		for _, i := range items {
			switch reason.Of(err) {
			case reason.StalePartitionCounts:
				results[i] = refusedItem(q.whyOver(ctx, id, tokens[i]))
			case reason.QueueNotFound:
				results[i] = refusedItem(deletedWithQueue(id.Queue, tokens[i]))
			default:
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &v1.WatchLeasesResponse{Results: results}, nil
}
