package matching

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// firstRetry and lastRetry bound the pauses between tries that depend on another node.
const (
	firstRetry = 5 * time.Millisecond
	lastRetry  = 250 * time.Millisecond
)

// PartitionAddTasks implements v1.MatchingServiceServer.
func (e *Engine) PartitionAddTasks(ctx context.Context, preq *v1.PartitionAddTasksRequest) (*v1.PartitionAddTasksResponse, error) {
	req := preq.GetRequest()
	id, err := partitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	if err := checkOrigin(preq.GetHeader(), id); err != nil {
		return nil, err
	}
	a := adds.Get().(*partition.Add)
	expect(a)
	full := e.options.Router.NoRoom(e.BucketOf(id))
	var o *runner
	// On full disks, nothing is loaded for an add that is refused: that writes too, and could wait for space
	// until the caller gives up. A sticky queue is never loaded by an add, and if its worker is gone, the
	// caller can do better than to try again.
	if !full || id.Sticky != "" {
		if o, err = e.runnerForAdd(ctx, id); err != nil {
			return nil, err
		}
	}
	if full {
		e.metrics.noRoom.Inc()
		return nil, queues.ErrNoRoom(id.Queue)
	}
	if err := e.learnPlacement(ctx, o, preq.GetPlacement()); err != nil {
		return nil, err
	}
	ttl := o.settings.Load().TimeToLive
	now := e.now()
	if refused := neverStarted(req.GetTasks(), now, ttl); refused != nil {
		return e.addRest(ctx, preq, refused)
	}
	if err := e.encodeItems(a, req.GetTasks(), now, ttl); err != nil {
		return nil, err
	}
	if err := readNeeds(a, req); err != nil {
		return nil, err
	}
	op := opWrite
	if preq.GetPlacement() != 0 && slices.ContainsFunc(a.Items, func(it partition.AddItem) bool { return homeKey(&it) != "" }) {
		op = opStray
	}
	var passed []*v1.AddTasksResponse_Result // of items whose home is another partition
	var counts *v1.PartitionCounts
	var unsure error // of an earlier try, which may have got through
	call := pace.Call{Retrier: e.masterRetrier}
	defer func() { call.End(err) }()
	for {
		counts, err = e.enter(ctx, preq.GetHeader(), id, op, func(o *runner) error {
			var err error
			passed, err = e.addAtHome(ctx, o, preq, a, passed)
			return err
		})
		if err == nil {
			break
		}
		if reason.Of(err) == reason.StickyWorkerUnavailable {
			return nil, cmp.Or(unsure, err) // see Queues.addTo
		}
		if reason.Of(err) == reason.StalePartitionCounts {
			return e.finishAdd(ctx, req, a, passed, err)
		}
		// What was under way when the store lost its master is repeated: its id tells
		// whether it arrived.
		if ctx.Err() != nil || !masterLost(err) {
			return nil, err
		}
		if errors.Is(err, shard.OutcomeUnknown) {
			unsure = err
		}
		if !call.Again(ctx, err) {
			return nil, ctx.Err()
		}
	}
	results := make([]v1.AddTasksResponse_Result, len(a.Items))
	var answer struct { // in one piece of memory
		partition v1.PartitionAddTasksResponse
		v1.AddTasksResponse
	}
	resp := &answer.AddTasksResponse
	resp.Results = make([]*v1.AddTasksResponse_Result, len(a.Items))
	for i := range a.Items {
		r := &results[i]
		r.Id, r.Sequence = req.GetTasks()[i].GetId(), a.Items[i].Ties.GetSequence()
		if into := a.Items[i].Into; into != nil {
			r.Id, r.Merged, r.Sequence = into.ID.String(), true, into.Sequence
		}
		// A try that is repeated finds what an earlier one has added. Nobody had added it before this call.
		r.AlreadyAdded = a.Items[i].Result == partition.AlreadyAdded && !a.Items[i].Tried
		if a.Items[i].Result == partition.DependencyRefused {
			r.Error = reason.Item(queues.DependencyError(a.Items[i].Dependencies.Registration.Refusal))
		}
		if a.Items[i].Result == partition.Full {
			r.Error = o.queueFull()
			e.metrics.queues.Refused(queueOf(id))
		}
		if a.Items[i].Result == partition.Elsewhere {
			r = passed[i]
			r.AlreadyAdded = r.GetAlreadyAdded() && !a.Items[i].Tried
		}
		resp.Results[i] = r
	}
	answer.partition.Response, answer.partition.Counts = resp, counts
	reuseAdd(a)
	return &answer.partition, nil
}

// encodeItems makes the items of an add. ttl applies to tasks that have none of their own.
func (e *Engine) encodeItems(a *partition.Add, tasks []*v1.TaskSpec, now int64, ttl time.Duration) (err error) {
	if a.Items == nil {
		a.Items = a.One[:]
	}
	a.Items = slices.Grow(a.Items[:0], len(tasks))[:len(tasks)]
	size := 0
	for _, t := range tasks {
		size += bodySize(t)
	}
	buf := make([]byte, 0, size)
	for i, t := range tasks {
		it := &a.Items[i]
		if it.ID, err = queues.ParseUUID(t.GetId()); err != nil {
			return err
		}
		it.AddedAt = now
		var b rows.Body
		specBody(&b, it.ID, now, ttl, t)
		if b.ExpiresAt != 0 {
			b.ExpiresAt += max(e.monotonic()-now, 0) // the wall clock is behind, perhaps for a while
		}
		it.RunAt, it.Ties, it.Rule = b.RunAt, b.Ties, ruleOf(t)
		at := len(buf)
		buf = b.Append(buf)
		it.Body = buf[at:len(buf):len(buf)]
	}
	return nil
}

// addRest adds the tasks that have no result yet.
func (e *Engine) addRest(ctx context.Context, preq *v1.PartitionAddTasksRequest, results []*v1.AddTasksResponse_Result) (*v1.PartitionAddTasksResponse, error) {
	req := preq.GetRequest()
	rest := &v1.AddTasksRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue()}
	var places []int
	for i, t := range req.GetTasks() {
		if results[i] != nil {
			continue
		}
		rest.Tasks, places = append(rest.Tasks, t), append(places, i)
	}
	resp := &v1.PartitionAddTasksResponse{}
	if len(places) > 0 {
		var err error
		if resp, err = e.PartitionAddTasks(ctx, &v1.PartitionAddTasksRequest{Header: preq.GetHeader(), Request: rest, Placement: preq.GetPlacement()}); err != nil {
			return nil, err
		}
	}
	for k, i := range places {
		results[i] = resp.GetResponse().GetResults()[k]
	}
	resp.Response = &v1.AddTasksResponse{Results: results}
	return resp, nil
}

// neverStarted returns results for the tasks that would expire before their time comes, nil for none. ttl is what holds
// when a task has none of its own.
func neverStarted(tasks []*v1.TaskSpec, now int64, ttl time.Duration) (refused []*v1.AddTasksResponse_Result) {
	for i, t := range tasks {
		if t.GetRunAt() == nil && t.GetDelay() == nil && t.GetUnique().GetDebounce() == nil {
			continue
		}
		start, field := t.GetRunAt().AsTime(), "run_at"
		if at := time.Unix(0, now).Add(t.GetDelay().AsDuration()); t.GetDelay() != nil && at.After(start) {
			start, field = at, "delay"
		}
		if rule := ruleOf(t); rule != nil {
			if at := time.Unix(0, rule.Start(now, now)); at.After(start) {
				start, field = at, "unique.debounce"
			}
		}
		live := ttl
		if t.GetTimeToLive() != nil {
			live = t.GetTimeToLive().AsDuration()
		}
		if live <= 0 || start.Before(time.Unix(0, now).Add(live)) {
			continue
		}
		if refused == nil {
			refused = make([]*v1.AddTasksResponse_Result, len(tasks))
		}
		err := reason.New(codes.InvalidArgument, reason.InvalidTime, map[string]string{"field": field},
			"the task can start at %s, but it expires %v after it is added and could never start; choose an earlier time, or a longer time_to_live",
			start.UTC().Format(time.RFC3339), live)
		refused[i] = &v1.AddTasksResponse_Result{Id: t.GetId(), Error: reason.Item(err)}
	}
	return refused
}

// masterLost says whether a write came to nothing, or to nobody knows what, because
// the store changed its master.
func masterLost(err error) bool {
	return errors.Is(err, shard.NonMaster) || errors.Is(err, shard.MissingMaster) || errors.Is(err, shard.MasterNotSynced) ||
		errors.Is(err, shard.OutcomeUnknown)
}

// addTo gives a call to an owner until all its items are decided.
func (e *Engine) addTo(ctx context.Context, o *runner, a *partition.Add) error {
	room, err := o.reserve(ctx, a, nil)
	if err != nil {
		return err
	}
	for {
		if err := o.do(ctx, a); err != nil {
			return err
		}
		if a.WantsRegistration() {
			if err := e.addDependents(ctx, o, a); err != nil {
				return err
			}
		}
		undecided, wrote, here := false, false, 0
		for i := range a.Items {
			wrote = wrote || a.Items[i].Tried
			undecided = undecided || a.Items[i].Result == partition.NeedsLookup
			if r := a.Items[i].Result; r != partition.Elsewhere && r != partition.Full {
				here++
			}
		}
		if !undecided && a.Refused && room.mayGrow() {
			if room, err = o.reserve(ctx, a, room); err != nil {
				return err
			}
			a.RetryFull()
			continue
		}
		if !undecided {
			o.addsSeen(here)
			if a.Overflowed {
				o.dropOverflow(ctx)
			}
			if err := e.recallAnswers(ctx, o.id, a.Items); err != nil {
				return err
			}
			if here > 0 && !wrote {
				// "Already added" is an acknowledgement, and no write has shown that the store still has these tasks.
				return e.confirm(ctx, o)
			}
			return nil
		}
		if err := e.lookUpIDs(ctx, o, a); err != nil {
			return err
		}
	}
}

// lookUpIDs finds out which undecided ids the store knows.
func (e *Engine) lookUpIDs(ctx context.Context, o *runner, a *partition.Add) error {
	now := e.early()
	known, err := viewOwned(ctx, e, o, func(v *storage.View) ([]bool, error) {
		ahead := rows.ReadAhead(v, len(a.Items), func(v rows.View, i int) {
			if it := &a.Items[i]; it.Result == partition.NeedsLookup {
				_, _ = storedID(v, o.uid, it.ID, it.LookupTime(now))
			}
		})
		known := make([]bool, len(a.Items))
		for i := range a.Items {
			if a.Items[i].Result != partition.NeedsLookup {
				continue
			}
			var err error
			if known[i], err = storedID(ahead, o.uid, a.Items[i].ID, a.Items[i].LookupTime(now)); err != nil {
				return nil, err
			}
		}
		return known, nil
	})
	if err != nil {
		return e.StoreError(err)
	}
	for i := range a.Items {
		if it := &a.Items[i]; it.Result == partition.NeedsLookup {
			it.Looked, it.Known = true, known[i]
		}
	}
	return nil
}

// unknownTask reports whether a partition that is not in memory knows none of some tasks. Whoever looks for a task may have to
// ask all partitions of a queue, and loading them for that would cost a write each.
func (e *Engine) unknownTask(ctx context.Context, at routing.Partition, ids ...routing.TaskID) (bool, error) {
	if !e.owns(at) || e.present(at) != nil {
		return false, nil
	}
	known, err := viewStored(ctx, e, at, func(v *storage.View, uid uint64) (bool, error) {
		ahead := idsAhead(v, uid, ids)
		for _, id := range ids {
			if _, ok, err := rows.FindTask(ahead, uid, id); ok || err != nil {
				return ok, err
			}
		}
		return false, nil
	})
	return !known, err
}

// idsAhead reads the rows of some ids in one round trip.
func idsAhead(v rows.View, uid uint64, ids []routing.TaskID) rows.View {
	return rows.ReadAhead(v, len(ids), func(v rows.View, i int) { _, _, _ = rows.GetID(v, uid, ids[i]) })
}

// PartitionGetTask implements v1.MatchingServiceServer.
func (e *Engine) PartitionGetTask(ctx context.Context, preq *v1.PartitionGetTaskRequest) (*v1.PartitionGetTaskResponse, error) {
	req := preq.GetRequest()
	at, err := partitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	id, err := queues.ParseUUID(req.GetId())
	if err != nil {
		return nil, err
	}
	if unknown, err := e.unknownTask(ctx, at, id); err != nil || unknown {
		return nil, cmp.Or(err, queues.TaskNotFound(req.GetQueue(), req.GetId()))
	}
	task, err := viewDurable(ctx, e, at, func(v *storage.View, o *runner) (*v1.Task, error) {
		f, ok, err := rows.FindTask(v, o.uid, id)
		if err != nil {
			return nil, err
		}
		if !ok {
			return nil, queues.TaskNotFound(req.GetQueue(), req.GetId())
		}
		task := taskProto(&f, o, e.now())
		describeOwnSettings(&f.Body, task)
		if task.Attempts, err = queues.AttemptsProto(v, o.uid, &f, o.clockAt(e.now())); err != nil {
			return nil, err
		}
		return task, describeWait(v, o.uid, &f, task)
	})
	if err != nil {
		return nil, err
	}
	return &v1.PartitionGetTaskResponse{Response: &v1.GetTaskResponse{Task: task}}, nil
}

// viewDurable looks into the store when everything that was done to a partition before is durable.
func viewDurable[T any](ctx context.Context, e *Engine, id routing.Partition, look func(*storage.View, *runner) (T, error)) (found T, err error) {
	err = e.retryUnloaded(ctx, id, false, func(o *runner) error {
		b := &partition.Barrier{}
		expect(b)
		if err := o.do(ctx, b); err != nil {
			return err
		}
		var err error
		found, err = viewOwned(ctx, e, o, func(v *storage.View) (T, error) { return look(v, o) })
		return e.StoreError(err)
	})
	return found, err
}

// lookAndDo looks into the store and gives the owner the call that do makes of what it
// found; do runs once, and may return no call. The owner knows what has changed since the
// look, which do gets the number of. What was found is returned when the call has been answered
// without an error.
func lookAndDo[T any](ctx context.Context, e *Engine, o *runner, look func(*storage.View) (T, error), do func(found T, look uint64) partition.AnyRequest) (found T, err error) {
	b := &partition.BeginLookup{}
	expect(b)
	if err := o.submit(b, true); err != nil {
		return found, err
	}
	// Not o.do: once begun, the look must end in the owner too.
	<-answerOf(b)
	if b.Err != nil {
		return found, b.Err
	}
	var next partition.AnyRequest
	if found, err = viewOwned(ctx, e, o, look); err == nil {
		next = do(found, b.Number)
	}
	if next == nil {
		o.internal(partition.EndLookup{})
		return found, e.StoreError(err)
	}
	expect(next)
	o.internal(next)
	select {
	case <-answerOf(next):
		return found, next.Base().Err
	case <-o.exited:
		select {
		case <-answerOf(next):
			return found, next.Base().Err
		default:
			return found, errUnloaded
		}
	case <-ctx.Done():
		return found, ctx.Err()
	}
}
