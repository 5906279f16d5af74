package fanout

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// The calls of TaskService: which partition each goes to.

// countsRule retries a call whose counts were out of date, the first time at once.
var countsRule = retry.Limit(retry.Every(retry.Linear(0, CountsPause/2, retry.Unlimited)), 4)

// withCounts runs fn for the partitions that choose picks by the queue's counts, and
// again when they turn out to be out of date. create: see partitionsOf.
func (q *Queues) withCounts(ctx context.Context, namespace, queue string, create bool, fn func(*queueEntry, *known) error) (err error) {
	var unsure error
	call := pace.Call{Retrier: q.countsRetrier}
	defer func() { err = orUnsure(err, unsure); call.End(err) }()
	for {
		e, k, err := q.partitionsOf(ctx, namespace, queue, create)
		if err != nil {
			return err
		}
		err = fn(e, k)
		if earlier, ok := errors.AsType[*unsureError](err); ok {
			unsure = earlier.unsure
		}
		switch reason.Of(err) {
		case reason.StalePartitionCounts:
			if c := queuerow.CountsFromError(err); c != nil {
				e.known.CompareAndSwap(k, knownCounts(c))
			} else {
				e.known.CompareAndSwap(k, nil)
			}
		case reason.QueueNotFound: // deleted, and perhaps to be created anew
			e.known.CompareAndSwap(k, nil)
		default:
			return err
		}
		// Counts can change while a call is under way, and a partition may hear of it a
		// moment after another.
		if !call.Again(ctx, err) {
			return err
		}
	}
}

// AddTasks adds tasks; see TaskService.
func (q *Queues) AddTasks(ctx context.Context, req *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	if w := req.GetStickyWorker(); w != "" {
		id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Sticky: w}
		return q.addTo(ctx, nil, nil, id, req)
	}
	if parts := waves(req.GetTasks()); len(parts) > 1 {
		return q.addWaves(ctx, req, parts)
	}
	return q.addTogether(ctx, req)
}

// homeKey returns what decides the home of a task, or "" if its id does.
func homeKey(task *v1.TaskSpec) string {
	return keyhome.Of(task.GetKey(), task.GetUnique().GetValue())
}

// BatchPartition implements frontend.BatchRouter. A task has a batcher once the counts of its queue are known. With a key or a unique value, it has one
// only if this node can add it without waiting for another partition.
func (q *Queues) BatchPartition(namespace, queue string, task *v1.TaskSpec) (int32, bool) {
	k := q.table.get(QueueName{namespace, queue}).known.Load()
	if k == nil {
		return 0, false
	}
	if key := homeKey(task); key != "" {
		home := routing.Root(namespace, queue).Sibling(keyhome.Home(key, k.counts.GetWrite()))
		return home.Number, q.onlyHome != nil && q.onlyHome(home, key)
	}
	if k.counts.GetWrite() <= 1 {
		return 0, true
	}
	id, err := apierr.ParseUUID(task.GetId())
	return k.writeTo(id), err == nil
}

// addTogether adds tasks to all their partitions at the same time.
func (q *Queues) addTogether(ctx context.Context, req *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	// What some partitions have taken is not offered again when the others refuse.
	resp := &v1.AddTasksResponse{Results: make([]*v1.AddTasksResponse_Result, len(req.GetTasks()))}
	err := q.withCounts(ctx, req.GetNamespace(), req.GetQueue(), true, func(e *queueEntry, k *known) error {
		return q.addSplit(ctx, e, k, req, resp)
	})
	if err != nil {
		if err = partlyAdded(req, resp.Results, err); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// addSplit adds the tasks of a batch that have no result yet, split by partition.
func (q *Queues) addSplit(ctx context.Context, e *queueEntry, k *known, req *v1.AddTasksRequest, out *v1.AddTasksResponse) error {
	tasks := req.GetTasks()
	results := out.Results
	n := k.counts.GetWrite()
	at := make([]int32, len(tasks))
	same := true
	for i, t := range tasks {
		if key := homeKey(t); key != "" {
			at[i] = keyhome.Home(key, n)
		} else if n > 1 {
			id, err := apierr.ParseUUID(t.GetId())
			if err != nil {
				return err
			}
			at[i] = k.writeTo(id)
		}
		same = same && at[i] == at[0] && results[i] == nil
	}
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue()}
	out.Hint = q.hint(e, k, id.Sibling(at[0]))
	if same {
		resp, err := q.addTo(ctx, e, k, id.Sibling(at[0]), req)
		copy(results, resp.GetResults())
		return err
	}
	groups := make(map[int32][]int, n)
	for i := range tasks {
		if results[i] == nil {
			groups[at[i]] = append(groups[at[i]], i)
		}
	}
	return q.addGroups(ctx, e, k, req, groups, results)
}

// addGroups adds to each partition the tasks whose indices groups has for it.
func (q *Queues) addGroups(ctx context.Context, e *queueEntry, k *known, req *v1.AddTasksRequest, groups map[int32][]int, results []*v1.AddTasksResponse_Result) error {
	id := routing.Root(req.GetNamespace(), req.GetQueue())
	return split(groups, results, func(number int32, items []int) ([]*v1.AddTasksResponse_Result, error) {
		part := &v1.AddTasksRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Tasks: pick(req.GetTasks(), items)}
		resp, err := q.addTo(ctx, e, k, id.Sibling(number), part)
		return resp.GetResults(), err
	})
}

// addTo adds tasks to one partition. When its owner changed meanwhile, what was under
// way is repeated: its id tells whether it arrived.
func (q *Queues) addTo(ctx context.Context, e *queueEntry, k *known, id routing.Partition, req *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	preq := &v1.PartitionAddTasksRequest{Header: &v1.PartitionHeader{Partition: id.Number, StickyWorker: id.Sticky, Counts: k.asHeader()}, Request: req}
	if k != nil {
		preq.Placement = k.placementVersion
	}
	var resp *v1.AddTasksResponse
	var unsure error // of an earlier try, which may have got through
	tries, began := 0, q.now()
	err := q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) error {
		tries++
		r, err := peer.PartitionAddTasks(ctx, preq)
		switch reason.Of(err) {
		case reason.OutcomeUnknown:
			unsure = err
		case reason.StickyWorkerUnavailable:
			// The worker's poll ended with the owner that failed, and it is about to come back.
			// The caller would add the task elsewhere, and two workers would have it.
			err = cmp.Or(unsure, err)
		}
		if err != nil {
			return err
		}
		resp = r.GetResponse()
		if e != nil {
			e.learn(r.GetCounts())
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if tries > 1 {
		q.repeatedAdd(ctx, id, req.GetTasks(), resp.GetResults(), began)
	}
	return resp, nil
}

// byPartition groups the items of a call by the partition that their lease tokens
// name. one is that partition when it is the same for all. A token that names none
// goes to the root, which refuses it.
func byPartition(namespace, queue string, n int, token func(i int) []byte) (one routing.Partition, groups map[routing.Partition][]int) {
	id := func(i int) routing.Partition {
		t, ok := routing.ParseToken(token(i))
		if !ok || t.Partition < 0 || t.Partition >= routing.MaxPartitions {
			return routing.Partition{Namespace: namespace, Queue: queue}
		}
		return routing.Partition{Namespace: namespace, Queue: queue, Number: t.Partition, Sticky: t.Sticky}
	}
	one = id(0)
	for i := 1; i < n; i++ {
		p := id(i)
		if groups == nil {
			if p == one {
				continue
			}
			groups = map[routing.Partition][]int{}
			for j := range i {
				groups[one] = append(groups[one], j)
			}
		}
		groups[p] = append(groups[p], i)
	}
	return one, groups
}

// ends sends the items of a call to the partitions where their leases are and puts
// the results together. send sends those with the given indices (nil for all). repeated, if
// not nil, gives the result of a repetition the meaning that it has when an earlier try of
// this very call may have got through.
func ends[R any](ctx context.Context, q *Queues, namespace, queue string, n int, token func(i int) []byte,
	send func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int) ([]R, error), refused func(error) R, repeated func(R) R,
) ([]R, error) {
	if n == 0 {
		return nil, nil
	}
	to := func(id routing.Partition, items []int) (results []R, err error) {
		h := &v1.PartitionHeader{Partition: id.Number, StickyWorker: id.Sticky}
		tries := 0
		err = q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) error {
			tries++
			results, err = send(peer, h, items)
			return err
		})
		if tries > 1 && repeated != nil {
			for i, r := range results {
				results[i] = repeated(r)
			}
		}
		if reason.Of(err) == reason.StalePartitionCounts { // no such partition, or not any more
			results, err = make([]R, max(len(items), 0)), nil
			if items == nil {
				results = make([]R, n)
			}
			for i := range results {
				at := i
				if items != nil {
					at = items[i]
				}
				results[i] = refused(q.whyOver(ctx, id, token(at)))
			}
		}
		return results, err
	}
	one, groups := byPartition(namespace, queue, n, token)
	if groups == nil {
		return to(one, nil)
	}
	out := make([]R, n)
	return out, partly(split(groups, out, to))
}

func pick[T any](all []T, items []int) []T {
	if items == nil {
		return all
	}
	some := make([]T, len(items))
	for i, n := range items {
		some[i] = all[n]
	}
	return some
}

func refusedItem(err error) *v1.ItemResult { return &v1.ItemResult{Error: reason.Item(err)} }

// CompleteTasks ends tasks with success; see TaskService.
func (q *Queues) CompleteTasks(ctx context.Context, req *v1.CompleteTasksRequest) (*v1.CompleteTasksResponse, error) {
	all := req.GetLeaseTokens()
	results, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), len(all), func(i int) []byte { return all[i] },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int) ([]*v1.ItemResult, error) {
			resp, err := peer.PartitionCompleteTasks(ctx, &v1.PartitionCompleteTasksRequest{Header: h, Request: someCompletions(req, items)})
			return resp.GetResponse().GetResults(), err
		}, refusedItem, repeatedComplete)
	if err != nil {
		return nil, err
	}
	return &v1.CompleteTasksResponse{Results: results}, nil
}

// ReleaseTasks hands tasks back; see TaskService.
func (q *Queues) ReleaseTasks(ctx context.Context, req *v1.ReleaseTasksRequest) (*v1.ReleaseTasksResponse, error) {
	all := req.GetLeaseTokens()
	results, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), len(all), func(i int) []byte { return all[i] },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int) ([]*v1.ItemResult, error) {
			part := &v1.ReleaseTasksRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), LeaseTokens: pick(all, items), Delay: req.GetDelay(),
				Unstarted: req.GetUnstarted()}
			resp, err := peer.PartitionReleaseTasks(ctx, &v1.PartitionReleaseTasksRequest{Header: h, Request: part})
			return resp.GetResponse().GetResults(), err
		}, refusedItem, repeatedRelease)
	if err != nil {
		return nil, err
	}
	return &v1.ReleaseTasksResponse{Results: results}, nil
}

// FailTasks ends attempts with an error; see TaskService.
func (q *Queues) FailTasks(ctx context.Context, req *v1.FailTasksRequest) (*v1.FailTasksResponse, error) {
	all := req.GetFailures()
	results, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), len(all), func(i int) []byte { return all[i].GetLeaseToken() },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int) ([]*v1.FailTasksResponse_Result, error) {
			part := &v1.FailTasksRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Failures: pick(all, items)}
			resp, err := peer.PartitionFailTasks(ctx, &v1.PartitionFailTasksRequest{Header: h, Request: part})
			return resp.GetResponse().GetResults(), err
		}, func(err error) *v1.FailTasksResponse_Result {
			return &v1.FailTasksResponse_Result{Error: reason.Item(err)}
		}, repeatedFail)
	if err != nil {
		return nil, err
	}
	return &v1.FailTasksResponse{Results: results}, nil
}

// ExtendLeases moves deadlines; see TaskService.
func (q *Queues) ExtendLeases(ctx context.Context, req *v1.ExtendLeasesRequest) (*v1.ExtendLeasesResponse, error) {
	all := req.GetExtensions()
	results, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), len(all), func(i int) []byte { return all[i].GetLeaseToken() },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int) ([]*v1.ExtendLeasesResponse_Result, error) {
			part := &v1.ExtendLeasesRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Extensions: pick(all, items)}
			resp, err := peer.PartitionExtendLeases(ctx, &v1.PartitionExtendLeasesRequest{Header: h, Request: part})
			return resp.GetResponse().GetResults(), err
		}, func(err error) *v1.ExtendLeasesResponse_Result {
			return &v1.ExtendLeasesResponse_Result{Error: reason.Item(err)}
		}, nil)
	if err != nil {
		return nil, err
	}
	return &v1.ExtendLeasesResponse{Results: results}, nil
}

// ReportProgress passes on progress and checkpoints; see TaskService.
func (q *Queues) ReportProgress(ctx context.Context, req *v1.ReportProgressRequest) (*v1.ReportProgressResponse, error) {
	all := req.GetReports()
	results, err := ends(ctx, q, req.GetNamespace(), req.GetQueue(), len(all), func(i int) []byte { return all[i].GetLeaseToken() },
		func(peer v1.MatchingServiceServer, h *v1.PartitionHeader, items []int) ([]*v1.ItemResult, error) {
			part := &v1.ReportProgressRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Reports: pick(all, items)}
			resp, err := peer.PartitionReportProgress(ctx, &v1.PartitionReportProgressRequest{Header: h, Request: part})
			return resp.GetResponse().GetResults(), err
		}, refusedItem, nil)
	if err != nil {
		return nil, err
	}
	return &v1.ReportProgressResponse{Results: results}, nil
}

// extent is where the tasks of a queue can be. Only a node with a store knows more than the counts.
type extent struct {
	*v1.PartitionCounts
	// stored is the number of partitions that may have ids, with those that were given up.
	stored int32
	// fixed says that no id has ever had another home.
	fixed, deleting bool
}

// currentExtent does not rely on a cache.
func (q *Queues) currentExtent(ctx context.Context, namespace, queue string) (extent, error) {
	if q.router == nil {
		counts, err := q.rootCounts(ctx, namespace, queue, true)
		return extent{PartitionCounts: counts, stored: counts.GetRead()}, err
	}
	row, err := q.GetRow(ctx, namespace, queue)
	counts := queuerow.CountsOf(row)
	return extent{counts, max(counts.GetRead(), row.GetLeftPartitions()), row.GetPlacement() == nil, row.GetDeleting()}, err
}

// outcome is what a partition has said about a task that has ended. It is zero for other answers.
type outcome struct {
	addedAt     int64 // unix nanoseconds
	kept, moved bool
}

func outcomeOf(t *v1.Task) outcome {
	if t.GetAddedAt() == nil || t.State == v1.TaskState_TASK_STATE_DEAD || !AwaitOver(&awaited{Task: t}) {
		return outcome{}
	}
	return outcome{t.AddedAt.AsTime().UnixNano(), t.CompletedAt != nil || t.ResultState != 0, t.State == v1.TaskState_TASK_STATE_MOVED}
}

// refusedOutcome reads an error of apierr.GoneError, which does not tell the age of the task.
func refusedOutcome(err error) outcome {
	if why := reason.Of(err); slices.Contains(apierr.GoneReasons, why) {
		return outcome{1, reason.From(err).Meta()[apierr.MetaKept] != "", why == reason.TaskMoved}
	}
	return outcome{}
}

// reusable reports whether another task can have taken the id. A moved task can come back at once.
func (o outcome) reusable(now int64) bool {
	return o.moved || o.addedAt != 0 && now-o.addedAt >= rows.DedupWindow-rows.ClockError
}

// doubts reports whether an outcome may hide a newer task with its id in another partition. In a fixed queue that takes an add
// with another key, which is worth a search only for an outcome that is kept.
func (x extent) doubts(o outcome, now int64) bool {
	return x.stored > 1 && o.reusable(now) && (o.moved || o.kept || !x.fixed)
}

// likelyHome returns the partition where the search for a task begins.
func likelyHome(id routing.TaskID, key string, counts *v1.PartitionCounts) int32 {
	if key != "" {
		return keyhome.Home(key, counts.GetWrite())
	}
	return WritePartition(id, counts.GetWrite())
}

// find runs fn against the partition of the newest task with an id. It begins where the task's key, or else its id, leads to, and
// goes on with the others: the number of partitions may have changed since the add. A task in a partition that was given up
// is not found; see leftBehind.
func (q *Queues) find(ctx context.Context, namespace, queue, task, key string, fn func(v1.MatchingServiceServer, *v1.PartitionHeader) (outcome, error)) error {
	id, err := apierr.ParseUUID(task)
	if err != nil {
		return err
	}
	x, err := q.currentExtent(ctx, namespace, queue)
	if err != nil {
		return err
	}
	root := routing.Root(namespace, queue)
	ask := func(n int32) (o outcome, err error) {
		err = q.callOwner(ctx, root.Sibling(n), func(peer v1.MatchingServiceServer) (err error) {
			o, err = fn(peer, &v1.PartitionHeader{Partition: n})
			return err
		})
		if reason.Of(err) == reason.StalePartitionCounts { // given up, which happens only to empty ones
			err = apierr.TaskNotFound(queue, task)
		}
		return o, err
	}
	first := likelyHome(id, key, x.PartitionCounts)
	for i := range x.GetRead() {
		n := (first + i) % x.GetRead()
		o, err := ask(n)
		if reason.Of(err) == reason.TaskNotFound {
			continue
		}
		if !x.doubts(o, q.now()) {
			return err
		}
		places, failed := q.locate(ctx, root, x, []routing.TaskID{id})
		if at, ok := places[id]; failed != nil || !ok || !at.replaces(o, n) {
			return cmp.Or(failed, err)
		} else if at.partition < x.GetRead() {
			_, err = ask(at.partition)
			return err
		}
		break
	}
	return apierr.TaskNotFound(queue, task)
}

// GetTask looks a task up; see TaskService.
func (q *Queues) GetTask(ctx context.Context, req *v1.GetTaskRequest) (resp *v1.GetTaskResponse, err error) {
	err = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		r, err := peer.PartitionGetTask(ctx, &v1.PartitionGetTaskRequest{Header: h, Request: req})
		resp = r.GetResponse()
		convert.FillDeaths(resp.GetTask())
		return outcomeOf(resp.GetTask()), err
	})
	if reason.Of(err) == reason.TaskNotFound {
		id, _ := apierr.ParseUUID(req.GetId()) // find has parsed it
		if f, ok, _ := q.leftBehind(ctx, req.GetNamespace(), req.GetQueue(), id, 1); ok {
			resp, err = &v1.GetTaskResponse{Task: convert.EndedTask(&f, routing.Root(req.GetNamespace(), req.GetQueue()))}, nil
		}
	}
	if err != nil {
		return nil, err
	}
	if resp.GetTask().GetState() == v1.TaskState_TASK_STATE_MOVED {
		resp.Task.Death = nil // Callers take a task that has one for a dead letter.
	}
	return resp, nil
}

// CancelTask removes a task; see TaskService.
func (q *Queues) CancelTask(ctx context.Context, req *v1.CancelTaskRequest) (resp *v1.CancelTaskResponse, err error) {
	unsure := false // an earlier try may have got through
	err = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		r, err := peer.PartitionCancelTask(ctx, &v1.PartitionCancelTaskRequest{Header: h, Request: req})
		if resp = r.GetResponse(); unsure && reason.Of(err) == reason.TaskCancelled {
			resp, err = &v1.CancelTaskResponse{State: v1.TaskState_TASK_STATE_CANCELLED}, nil
		}
		unsure = unsure || reason.Of(err) == reason.OutcomeUnknown
		return refusedOutcome(err), err
	})
	return resp, q.orGone(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), err)
}

// RescheduleTask changes when a task can start; see TaskService.
func (q *Queues) RescheduleTask(ctx context.Context, req *v1.RescheduleTaskRequest) (resp *v1.RescheduleTaskResponse, err error) {
	err = q.find(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), req.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		r, err := peer.PartitionRescheduleTask(ctx, &v1.PartitionRescheduleTaskRequest{Header: h, Request: req})
		resp = r.GetResponse()
		return refusedOutcome(err), err
	})
	return resp, q.orGone(ctx, req.GetNamespace(), req.GetQueue(), req.GetId(), err)
}

// orGone returns the error of find, or how the task has ended if a partition that was given up remembers it.
func (q *Queues) orGone(ctx context.Context, namespace, queue, task string, err error) error {
	if reason.Of(err) == reason.TaskNotFound {
		id, _ := apierr.ParseUUID(task) // find has parsed it
		if f, ok, _ := q.leftBehind(ctx, namespace, queue, id, 1); ok {
			return apierr.GoneError(task, &f)
		}
	}
	return err
}
