package matching

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// One partition's part of the calls that concern a whole queue.

// ConfigurePartition implements v1.MatchingServiceServer: a partition in memory takes
// over what its queue's row says now, and so do the sticky queues beside a root.
func (e *Engine) ConfigurePartition(ctx context.Context, req *v1.ConfigurePartitionRequest) (*v1.ConfigurePartitionResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	e.panics.forget(id) // somebody looks after the queue
	var owners []*runner
	if o := e.present(id); o != nil {
		owners = append(owners, o)
	}
	if id.IsRoot() {
		for _, o := range e.inMemory() {
			if o.id.Sticky != "" && o.id.Namespace == id.Namespace && o.id.Queue == id.Queue {
				owners = append(owners, o)
			}
		}
	}
	if len(owners) == 0 {
		return &v1.ConfigurePartitionResponse{}, nil
	}
	q, err := e.GetRow(ctx, id.Namespace, id.Queue)
	if err != nil {
		return nil, err
	}
	for _, o := range owners {
		o.follow(ctx, q)
	}
	return &v1.ConfigurePartitionResponse{}, nil
}

// configure takes over a queue's row, unless a newer one was first: several that were read at
// the same time can overtake each other, and a queue that was just paused would go on.
func (o *runner) configure(q *v1.StoredQueue) {
	at := q.GetUpdatedAt().AsTime().UnixNano()
	o.configuring.Lock()
	if at >= o.configured {
		o.configured = at
		s := settingsOf(q)
		o.settings.Store(&s)
		o.setCounts(q)
		o.internal(partition.Configure{Settings: s})
	}
	o.configuring.Unlock()
	o.scale(q) // reads the row itself
}

// PublishCounts implements v1.MatchingServiceServer.
func (e *Engine) PublishCounts(_ context.Context, req *v1.PublishCountsRequest) (*v1.PublishCountsResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	o := e.present(id)
	if o == nil {
		return &v1.PublishCountsResponse{}, nil
	}
	if c := req.GetCounts(); queues.Plausible(c) && c.GetRead() <= routing.MaxPartitions && c.GetVersion() > 0 {
		o.learnCounts(c)
	}
	drained := id.Number >= o.partitionCounts().GetWrite() && !o.working.Load()
	return &v1.PublishCountsResponse{WasLoaded: true, Drained: drained, Backlog: o.backlog.Load(), Added: o.added.Load()}, nil
}

// DropPartition implements v1.MatchingServiceServer.
func (e *Engine) DropPartition(ctx context.Context, req *v1.DropPartitionRequest) (*v1.DropPartitionResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition(), Sticky: req.GetStickyWorker()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	if _, ok, err := e.StoredMeta(ctx, id); err != nil {
		return nil, err
	} else if o := e.present(id); !ok && o == nil {
		return &v1.DropPartitionResponse{}, nil
	}
	for {
		o, err := e.runner(ctx, id, loadDrop)
		if err != nil {
			return nil, err
		}
		if !req.GetLeaveIds() {
			// Other queues may be waiting for these messages, and a moment is usually enough to send them.
			_ = o.awaitOutbox(ctx, "", jobPause)
		}
		d := &partition.Drop{Force: req.GetForce(), Retire: req.GetLeaveIds()}
		expect(d)
		switch err := o.do(ctx, d); {
		case err == errUnloaded:
			select {
			case <-o.exited:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			e.forget(o)
			continue
		case err != nil:
			o.stop() // it may have been carried out all the same
			return nil, err
		case d.Tasks > 0:
			if !req.GetLeaveIds() {
				// The partition does not know how many tasks its outbox has. The number is only for the user, who is
				// refused in any case.
				left, _ := viewOwned(ctx, e, o, func(v *storage.View) (int64, error) {
					n, _, err := rows.TasksInOutbox(v, o.uid)
					return n, err
				})
				d.Tasks = max(d.Tasks, left)
			}
			return &v1.DropPartitionResponse{Tasks: d.Tasks}, nil
		}
		e.setDeleting(o.id, true)
		defer e.setDeleting(o.id, false)
		o.stop()
		select {
		case <-o.exited:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		e.forget(o)
		e.metrics.queues.Deleted(queueOf(id))
		kept, err := e.dropRows(ctx, id, o.uid, o.rangeID, d.Young, req)
		return &v1.DropPartitionResponse{Tasks: kept}, err
	}
}

// dropRows deletes the rows of a partition without an owner, as far as nobody needs them. kept is above 0 if the
// request has to be repeated later.
func (e *Engine) dropRows(ctx context.Context, id routing.Partition, uid, rangeID uint64, young bool, req *v1.DropPartitionRequest) (kept int64, err error) {
	if !req.GetForce() {
		if lanes, err := e.storedLanes(ctx, id); err != nil || len(lanes) > 0 {
			return int64(len(lanes)), err
		}
		if req.GetLeaveIds() {
			if needed, err := e.countsForOperation(ctx, id); err != nil || needed {
				return 1, err
			}
		}
		owed, err := e.owesReceipts(ctx, id, nil)
		if err != nil || req.GetLeaveIds() && (young || owed) {
			return 0, err // see dropLeft
		}
		if owed {
			// Another queue must not keep this one from being deleted. Its tasks then count as never having arrived.
			if q, err := e.GetRow(ctx, id.Namespace, id.Queue); !q.GetDeleting() {
				return 1, err
			}
		}
	} else if err := e.sendLastNotes(ctx, id); err != nil {
		return 0, err
	}
	var b rows.Batch
	b.Begin(id.Hash(), uid, rangeID, id.Key())
	_, err = e.router.Call(ctx, e.BucketOf(id), router.CallRW, fnDrop, b.Args)
	return 0, e.StoreError(err)
}

func (e *Engine) setDeleting(id routing.Partition, on bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if on {
		e.deleting[id] = struct{}{}
	} else {
		delete(e.deleting, id)
	}
}

// firstChunk and purgeChunk bound how many tasks one write removes or redrives. Finding a task can cost a round trip
// to the master. Chunks start small and grow, so that a call with a short deadline makes progress each time it is repeated.
const (
	firstChunk = 16
	purgeChunk = 1000
)

// nextChunk returns the size of the next chunk of a call that has changed done tasks.
func nextChunk(done int64) int { return int(min(firstChunk+done, purgeChunk)) }

// PurgePartition implements v1.MatchingServiceServer.
func (e *Engine) PurgePartition(ctx context.Context, req *v1.PurgePartitionRequest) (*v1.PurgePartitionResponse, error) {
	id, err := partitionOf(&v1.PartitionHeader{Partition: req.GetPartition(), StickyWorker: req.GetStickyWorker()}, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	resp := &v1.PurgePartitionResponse{}
	if e.present(id) == nil {
		// Loading a partition without tasks would cost a write and memory for nothing.
		if m, _, err := e.StoredMeta(ctx, id); err != nil || m.Counts.Tasks() == 0 {
			return resp, err
		}
	}
	var before uint64 // tasks added later stay
	purge := func(find findTasks) error {
		call := pace.Call{Retrier: e.masterRetrier}
		for {
			var r *partition.Remove
			found, err := e.withTasks(ctx, id, find, func(tasks []rows.StoredTask, look uint64) partition.AnyRequest {
				r = &partition.Remove{Look: look, Tasks: tasks, Purge: true}
				return r
			})
			before = cmp.Or(before, found.before)
			if masterLost(err) && call.Again(ctx, err) {
				// If the caller had to try again, the purge would begin anew, and take what was added
				// since.
				continue
			}
			if call.End(err); err != nil || len(found.tasks) == 0 {
				return err
			}
			call = pace.Call{Retrier: e.masterRetrier}
			resp.Purged += int64(r.Removed)
		}
	}
	err = purge(func(v *storage.View, o *runner) (c chunk, err error) {
		m, err := queues.ViewMeta(v, o.id)
		if err != nil || m == nil {
			return c, err
		}
		c.before = cmp.Or(before, m.NextSeq)
		c.tasks, err = rows.WaitingTasks(v, m, c.before, nextChunk(resp.Purged))
		return c, err
	})
	if err == nil && req.GetIncludeDead() {
		err = purge(func(v *storage.View, o *runner) (chunk, error) {
			return deadChunk(v, o, 0, before, nextChunk(resp.Purged))
		})
	}
	if err != nil {
		return nil, failedAfter(resp.GetPurged(), err)
	}
	return resp, nil
}

// failedAfter keeps an error from promising that nothing was done when earlier chunks have changed tasks.
func failedAfter(tasks int64, err error) error {
	if err == nil || tasks == 0 {
		return err
	}
	return reason.Uncertain(err)
}

// findTasks finds the tasks for one write that removes or revives them.
type findTasks func(*storage.View, *runner) (chunk, error)

// chunk is what findTasks finds.
type chunk struct {
	tasks []rows.StoredTask
	// before is the sequence number that was next when the first chunk was looked for.
	before uint64
	next   uint64   // where to look for more
	absent []string // ids that were asked for and are not there
	deadAt []int64  // of tasks that were asked for by id
}

// withTasks finds tasks of a partition, hands them to its owner by the call that do makes, and
// returns what it found. Without any, there is no call.
func (e *Engine) withTasks(ctx context.Context, id routing.Partition, find findTasks, do func(tasks []rows.StoredTask, look uint64) partition.AnyRequest) (found chunk, err error) {
	err = e.retryUnloaded(ctx, id, false, func(o *runner) error {
		found, err = lookAndDo(ctx, e, o, func(v *storage.View) (chunk, error) { return find(v, o) }, func(c chunk, look uint64) partition.AnyRequest {
			if len(c.tasks) == 0 {
				return nil
			}
			return do(c.tasks, look)
		})
		return err
	})
	return found, err
}

// deadChunk finds dead tasks from a sequence number on that were added before another; 0 is
// that of the next task to be added.
func deadChunk(v rows.View, o *runner, from, before uint64, limit int) (c chunk, err error) {
	m, err := queues.ViewMeta(v, o.id)
	if err != nil || m == nil {
		return c, err
	}
	c.before = cmp.Or(before, m.NextSeq)
	found, next, err := rows.DeadTasks(v, o.uid, from, limit, api.PageBytes)
	if c.next = next; next == 0 {
		c.next = c.before
	}
	for _, f := range found {
		if f.Seq < c.before {
			c.tasks = append(c.tasks, f.StoredTask)
		}
	}
	return c, err
}

// ListPartitionDeadTasks implements v1.MatchingServiceServer. Tasks come in the order
// in which they were added.
func (e *Engine) ListPartitionDeadTasks(ctx context.Context, preq *v1.ListPartitionDeadTasksRequest) (*v1.ListPartitionDeadTasksResponse, error) {
	req := preq.GetRequest()
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: preq.GetPartition()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	var from uint64
	if t := req.GetPageToken(); t != "" {
		b, err := base64.RawURLEncoding.DecodeString(t)
		if err != nil || len(b) != 8 {
			return nil, reason.New(codes.InvalidArgument, reason.InvalidPageToken, nil, "the page token is not from ListDeadTasks; copy it unchanged from the previous response")
		}
		from = binary.BigEndian.Uint64(b)
	}
	resp, err := viewDurable(ctx, e, id, func(v *storage.View, o *runner) (*v1.ListDeadTasksResponse, error) {
		page := &v1.ListDeadTasksResponse{}
		tasks, next, err := rows.DeadTasks(v, o.uid, from, int(req.GetPageSize()), api.PageBytes)
		for i := range tasks {
			page.Tasks = append(page.Tasks, taskProto(&tasks[i], o, e.now()))
		}
		if next != 0 {
			page.NextPageToken = base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, next))
		}
		return page, err
	})
	if err != nil {
		return nil, err
	}
	return &v1.ListPartitionDeadTasksResponse{Response: resp}, nil
}

// maxLongestDead bounds how many times of death an answer has.
const maxLongestDead = 100_000

// RedrivePartition implements v1.MatchingServiceServer. Without ids it takes those
// that are dead when it begins, in chunks.
func (e *Engine) RedrivePartition(ctx context.Context, preq *v1.RedrivePartitionRequest) (*v1.RedrivePartitionResponse, error) {
	req := preq.GetRequest()
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: preq.GetPartition()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	ids, err := parseIDs(req.GetIds())
	if err != nil {
		return nil, err
	}
	to := req.GetToQueue()
	byID := func(v *storage.View, o *runner) (chunk, error) {
		if to != "" {
			return movableByID(v, o, ids)
		}
		return deadByID(v, o, ids, false)
	}
	switch {
	case to != "" && len(ids) == 0 && req.GetAll():
		return e.redriveTo(ctx, id, req, preq.GetLook())
	case preq.GetLook():
		return e.lookForDead(ctx, id, req, byID)
	case to != "":
		found, err := viewDurable(ctx, e, id, byID)
		if err != nil {
			return nil, err
		}
		moved, err := e.moveTasks(ctx, id, found.tasks, to)
		return &v1.RedrivePartitionResponse{Redriven: moved, NotFound: found.absent}, failedAfter(moved, err)
	}
	resp := &v1.RedrivePartitionResponse{}
	redrive := func(find findTasks) (chunk, error) {
		var r *partition.Redrive
		found, err := e.withTasks(ctx, id, find, func(tasks []rows.StoredTask, look uint64) partition.AnyRequest {
			r = &partition.Redrive{Look: look, Tasks: tasks}
			return r
		})
		if err == nil && r != nil {
			resp.Redriven += int64(r.Redriven)
		}
		return found, failedAfter(resp.GetRedriven(), err)
	}
	switch {
	case len(ids) > 0:
		found, err := redrive(byID)
		resp.NotFound = found.absent
		return resp, err
	case req.GetLimit() > 0:
		longest, err := e.longestDead(ctx, id, req.GetLimit())
		for some := range slices.Chunk(longest, purgeChunk) {
			if err != nil {
				break
			}
			_, err = redrive(func(v *storage.View, o *runner) (c chunk, err error) {
				c.tasks, err = rows.DeadBySeq(v, o.uid, some)
				return c, err
			})
		}
		return resp, err
	case !req.GetAll():
		return resp, nil
	}
	// This ends however fast tasks die: one that dies again is before from, and one that was
	// added meanwhile is not before before.
	var from, before uint64
	for {
		found, err := redrive(func(v *storage.View, o *runner) (chunk, error) {
			return deadChunk(v, o, from, before, nextChunk(resp.Redriven))
		})
		if err != nil || len(found.tasks) == 0 {
			return resp, err
		}
		from, before = found.next, found.before
	}
}

// lookForDead says what a redrive would find.
func (e *Engine) lookForDead(ctx context.Context, id routing.Partition, req *v1.RedriveDeadTasksRequest, byID findTasks) (*v1.RedrivePartitionResponse, error) {
	resp := &v1.RedrivePartitionResponse{}
	if len(req.GetIds()) > 0 {
		found, err := viewDurable(ctx, e, id, byID)
		resp.NotFound, resp.DeadAt = found.absent, found.deadAt
		for _, t := range found.tasks {
			resp.Found = append(resp.Found, t.ID.String())
		}
		return resp, err
	}
	longest, err := e.longestDead(ctx, id, req.GetLimit())
	for _, d := range longest {
		resp.DeadAt = append(resp.DeadAt, d.At)
	}
	return resp, err
}

func (e *Engine) longestDead(ctx context.Context, id routing.Partition, limit int64) ([]rows.DeadSince, error) {
	return viewDurable(ctx, e, id, func(v *storage.View, o *runner) ([]rows.DeadSince, error) {
		return rows.LongestDead(v, o.uid, int(min(limit, maxLongestDead)))
	})
}

// deadByID finds dead tasks by their ids. One that is there and not dead is an error, before
// anything is done to the others: whoever names tasks means those. With letters, waiting dead letters count as dead.
func deadByID(v rows.View, o *runner, ids []routing.TaskID, letters bool) (c chunk, err error) {
	for _, id := range ids {
		f, ok, err := rows.FindTask(v, o.uid, id)
		switch {
		case err != nil:
			return c, err
		case !ok || f.Ended == rows.EndingMoved: // It may have come back to another partition.
			c.absent = append(c.absent, id.String())
		case f.State != rows.StoredDead && o.isDeadLetter(&f.Body):
			if !letters || f.State == rows.StoredLeased {
				return c, reason.New(codes.NotFound, reason.TaskNotFound, map[string]string{"task": id.String()},
					"task %s is a dead letter; it can be redriven only into another queue, and not while a worker has it", id)
			}
			c.tasks, c.deadAt = append(c.tasks, f.StoredTask), append(c.deadAt, f.AddedAt)
		case f.Gone || f.State != rows.StoredDead:
			return c, reason.New(codes.NotFound, reason.TaskNotFound, map[string]string{"task": id.String()}, "task %s is not dead; only dead tasks can be redriven", id)
		default:
			c.tasks, c.deadAt = append(c.tasks, f.StoredTask), append(c.deadAt, f.DeadAt)
		}
	}
	return c, nil
}

func parseIDs(ids []string) ([]routing.TaskID, error) {
	out := make([]routing.TaskID, len(ids))
	for i, s := range ids {
		u, err := queues.ParseUUID(s)
		if err != nil {
			return nil, err
		}
		out[i] = u
	}
	slices.SortFunc(out, func(a, b routing.TaskID) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(out), nil
}
