package matching

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// watcher is a call that waits for something to happen to tasks.
type watcher interface {
	// next returns what to wait for.
	next() *partition.Await
	// look finds out how things stand, and reports whether the wait is over. With last it is over anyway.
	look(ctx context.Context, r *runner.Runner, last bool) (over bool, err error)
}

// watch looks whenever the partition says that something has happened, until the watcher has seen enough or the time is up.
func (e *Engine) watch(ctx context.Context, id routing.Partition, wait time.Duration, w watcher) error {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	last := wait <= 0
	return e.WithRunner(ctx, id, owner.ToUse, func(r *runner.Runner) (err error) {
		for over := false; !over && err == nil; {
			if last {
				_, err = w.look(ctx, r, true)
				break
			}
			a := w.next()
			// The look may show that other tasks have to be watched.
			if over, err = e.lookAfter(ctx, r, a, w); !over && err == nil && slices.Equal(a.IDs, w.next().IDs) {
				select {
				case <-runner.Answered(a):
					if err = a.Err; a.Closed {
						return background.ErrUnloaded
					} else if err == nil {
						over, err = w.look(ctx, r, false)
					}
					continue
				case <-timer.C:
					last = true
				case <-ctx.Done():
					err = ctx.Err()
				}
			}
			_ = r.Submit(partition.CancelAwait{Await: a}, false) // A partition that is stopping answers all requests.
		}
		return err
	})
}

// lookAfter submits an await and then looks, so that every change is either seen or reported. It uses another goroutine, because
// reading the store would leave a large stack with one that may wait for a minute.
func (e *Engine) lookAfter(ctx context.Context, r *runner.Runner, a *partition.Await, w watcher) (over bool, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer e.Catch(&err)
		if err = r.Submit(a, true); err == nil {
			err = r.Do(ctx, &partition.Barrier{})
		}
		if err == nil {
			over, err = w.look(ctx, r, false)
		}
	}()
	<-done
	return over, err
}

func (e *Engine) PartitionAwaitTasks(ctx context.Context, preq *v1.PartitionAwaitTasksRequest) (*v1.PartitionAwaitTasksResponse, error) {
	req := preq.GetRequest()
	at, err := background.PartitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	n := len(req.GetTasks())
	w := &taskWatcher{e: e, req: req, ids: make([]routing.TaskID, n), results: make([]*v1.AwaitTasksResponse_Result, n)}
	for i, item := range req.GetTasks() {
		if w.ids[i], err = apierr.ParseUUID(item.GetId()); err != nil {
			return nil, err
		}
	}
	unknown, err := e.UnknownTask(shard.LowPriority(ctx), at, w.ids...)
	if unknown && err == nil {
		for i := range w.results {
			w.results[i] = w.notFound(i)
		}
	} else if err == nil {
		err = e.watch(ctx, at, req.GetWait().AsDuration(), w)
	}
	if err != nil {
		return nil, err
	}
	return &v1.PartitionAwaitTasksResponse{Response: &v1.AwaitTasksResponse{Results: w.results}}, nil
}

// taskWatcher waits for the ends of tasks.
type taskWatcher struct {
	e   *Engine
	req *v1.AwaitTasksRequest
	// ids are those of the tasks that stand for the ones in the request, as far as that is known.
	ids     []routing.TaskID
	results []*v1.AwaitTasksResponse_Result
	room    fanout.AwaitRoom
}

// inTurn reports whether it is enough to wait for one task at a time. Each is then read about twice, however many there are.
func (w *taskWatcher) inTurn() bool { return w.req.GetAll() && !w.req.GetWithProgress() }

// open returns the places of the tasks that have not ended.
func (w *taskWatcher) open() (places []int) {
	for i, r := range w.results {
		if !fanout.AwaitOver(r) {
			places = append(places, i)
		}
	}
	return places
}

func (w *taskWatcher) next() *partition.Await {
	a, open := &partition.Await{For: partition.ForEnd}, w.open()
	if w.inTurn() {
		open = open[:1]
	} else if w.req.GetWithProgress() {
		a.For |= partition.ForProgress
	}
	for _, i := range open {
		a.IDs = append(a.IDs, w.ids[i])
	}
	return a
}

func (w *taskWatcher) look(ctx context.Context, r *runner.Runner, last bool) (bool, error) {
	open := w.open()
	// The first look covers all tasks, since one may be in another partition.
	stopEarly := w.inTurn() && !last && w.results[open[0]] != nil
	var found []*rows.Found
	var tasks []*v1.Task
	err := r.View(shard.LowPriority(ctx), func(stored *storage.View) error {
		found, tasks = nil, nil
		var v rows.View = stored
		if !stopEarly {
			v = rows.ReadAhead(v, len(open), func(v rows.View, k int) { _, _, _ = rows.FindTask(v, r.UID(), w.ids[open[k]]) })
		}
		for _, i := range open {
			if fanout.AwaitOver(w.results[i]) {
				continue // The view is being repeated.
			}
			f, err := w.read(v, r, i)
			if err != nil {
				return err
			}
			if fanout.AwaitOver(w.results[i]) {
				continue
			}
			if found, tasks = append(found, f), append(tasks, w.results[i].Task); stopEarly {
				break
			}
		}
		return nil
	})
	if err != nil {
		return false, w.e.StoreError(err)
	}
	addProgress(ctx, r, found, tasks)
	return fanout.AwaitSatisfied(w.req, w.results), nil
}

// read sets the result at a place.
func (w *taskWatcher) read(v rows.View, p background.Partition, i int) (*rows.Found, error) {
	f, ok, err := rows.FindOutcome(v, p.UID(), w.ids[i])
	for hops := 0; ok && err == nil && f.Ended == rows.EndingSuperseded && hops < rows.MaxHeirs; hops++ {
		heir, known, err := rows.FindTask(v, p.UID(), f.Heir)
		if err != nil {
			return nil, err
		} else if !known {
			break
		}
		f = heir
	}
	if err != nil {
		return nil, err
	} else if !ok {
		w.results[i] = w.notFound(i)
		return nil, nil
	}
	if err := f.ReadErrorType(v, p.UID()); err != nil {
		return nil, err
	}
	f.Body.Payload = nil
	task := background.TaskProto(&f, p, w.e.Now())
	task.PayloadFormat, task.JsonBytes, task.Headers = nil, nil, nil
	if task.State == v1.TaskState_TASK_STATE_DEAD {
		task.DeadLetterQueue = p.Settings().DeadLetterQueue
	}
	if f.State == rows.StoredHeld {
		_, task.Progress, err = journal.Describe(w.e.Site(v, p), &f)
		if err = cmp.Or(err, dependencies.DescribeProgress(v, p.UID(), &f, task)); err != nil {
			return nil, err
		}
	}
	result := &v1.AwaitTasksResponse_Result{Task: task}
	if result.Done = fanout.AwaitOver(result); f.Kept.HasResult() && !w.room.Full() {
		err = readValues(v, p.UID(), &f, task)
	}
	if err == nil && result.Done && !w.room.Full() {
		task.ErrorParts, err = convert.LastErrorProto(v, p.UID(), &f)
	}
	if err == nil {
		w.ids[i], w.results[i] = f.ID, w.room.Fit(result)
	}
	return &f, err
}

func (w *taskWatcher) notFound(i int) *v1.AwaitTasksResponse_Result {
	return &v1.AwaitTasksResponse_Result{Error: reason.Item(apierr.TaskNotFound(w.req.GetQueue(), w.req.GetTasks()[i].GetId()))}
}

func (e *Engine) PartitionWatchLeases(ctx context.Context, preq *v1.PartitionWatchLeasesRequest) (*v1.PartitionWatchLeasesResponse, error) {
	req := preq.GetRequest()
	at, err := background.PartitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	w := &leaseWatcher{e: e, preq: preq}
	if err := e.watch(ctx, at, req.GetWait().AsDuration(), w); err != nil {
		return nil, err
	}
	return &v1.PartitionWatchLeasesResponse{Response: &v1.WatchLeasesResponse{Results: itemResults(len(req.GetLeaseTokens()), w.errs)}}, nil
}

// leaseWatcher waits for the end of a lease.
type leaseWatcher struct {
	e    *Engine
	preq *v1.PartitionWatchLeasesRequest
	errs []*v1.ItemError
}

func (w *leaseWatcher) next() *partition.Await {
	a := &partition.Await{For: partition.ForLeaseEnd}
	for _, token := range w.preq.GetRequest().GetLeaseTokens() {
		t, _ := routing.ParseToken(token) // look refuses an invalid one
		a.IDs = append(a.IDs, t.ID)
	}
	return a
}

// look sends empty reports, which change nothing.
func (w *leaseWatcher) look(ctx context.Context, _ *runner.Runner, _ bool) (over bool, err error) {
	req := w.preq.GetRequest()
	c := &partition.Settle{Kind: partition.SettleReport}
	c.Make(len(req.GetLeaseTokens()))
	w.errs, err = w.e.end(ctx, w.preq.GetHeader(), req.GetNamespace(), req.GetQueue(), c, func(i int) []byte { return req.GetLeaseTokens()[i] })
	return w.errs != nil, err
}
