package matching

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/queuelength"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/warnings"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/homes"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// deadlineIgnored names no task, so that clients can show it once for many adds.
const deadlineIgnored = "the time to live was ignored, because it ends before the task with the same unique value starts; " +
	"choose a longer time_to_live, or the mode replace"

var errTooLate = reason.New(codes.FailedPrecondition, reason.TaskExpired, nil, "its time to live ended before it reached the server")

func (e *Engine) PartitionAddTasks(ctx context.Context, preq *v1.PartitionAddTasksRequest) (*v1.PartitionAddTasksResponse, error) {
	req := preq.GetRequest()
	id, err := background.PartitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	if err := background.CheckOrigin(preq.GetHeader(), id); err != nil {
		return nil, err
	}
	a := adds.Get().(*partition.Add)
	full := e.Router.NoRoom(e.BucketOf(id))
	var r *runner.Runner
	// On full disks, nothing is loaded for an add that is refused: that writes too, and could wait for space
	// until the caller gives up. A sticky queue is never loaded by an add, and if its worker is gone, the
	// caller can do better than to try again.
	if !full || id.Sticky != "" {
		if r, err = e.runnerForAdd(ctx, id); err != nil {
			return nil, err
		}
	}
	if full {
		e.noRoom.Inc()
		return nil, apierr.ErrNoRoom(id.Queue)
	}
	if err := e.LearnPlacement(ctx, r, preq.GetPlacement()); err != nil {
		return nil, err
	}
	ttl := r.Settings().TimeToLive
	retry := &r.Settings().Retry
	now := e.Now()
	if refused := neverStarted(req.GetTasks(), now, ttl); refused != nil {
		return e.addRest(ctx, preq, refused)
	}
	limit := r.Settings().NamedLimit
	if limit != "" {
		refused, err := e.refuseCosts(ctx, id.Namespace, limit, req.GetTasks())
		if err != nil {
			return nil, err
		}
		if refused != nil {
			return e.addRest(ctx, preq, refused)
		}
	}
	if err := e.encodeItems(a, id.Queue, req.GetTasks(), now, ttl); err != nil {
		return nil, err
	}
	if err := dependencies.ReadNeeds(a, req); err != nil {
		return nil, err
	}
	op := opWrite
	if preq.GetPlacement() != 0 && slices.ContainsFunc(a.Items, func(it partition.AddItem) bool { return homes.Key(&it) != "" }) {
		op = opStray
	}
	var passed []*v1.AddTasksResponse_Result // of items whose home is another partition
	var counts *v1.PartitionCounts
	var unsure error // of an earlier try, which may have got through
	call := pace.Call{Retrier: e.MasterRetrier}
	defer func() { call.End(err) }()
	for {
		counts, err = e.enter(ctx, preq.GetHeader(), id, op, func(r *runner.Runner) error {
			var err error
			passed, err = e.AddOrPassOn(ctx, r, preq, a, passed)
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
		// A write that was in flight when the store lost its master is repeated. The task's ID shows whether it arrived.
		if ctx.Err() != nil || !background.MasterLost(err) {
			return nil, background.AfterTries(err, unsure != nil || a.Stored || passed != nil)
		}
		if errors.Is(err, shard.OutcomeUnknown) {
			unsure = err
		}
		if !call.Again(ctx, err) {
			return nil, ctx.Err()
		}
	}
	results := make([]v1.AddTasksResponse_Result, len(a.Items))
	var answer struct { // one allocation
		partition v1.PartitionAddTasksResponse
		v1.AddTasksResponse
	}
	resp := &answer.AddTasksResponse
	resp.Results = make([]*v1.AddTasksResponse_Result, len(a.Items))
	for i := range a.Items {
		res := &results[i]
		res.Id, res.Sequence = req.GetTasks()[i].GetId(), a.Items[i].Constraints.GetSequence()
		if found := warnings.OfTask(req.GetTasks()[i], retry); found != nil {
			res.Warning = new(strings.Join(warnings.Texts(found), "; "))
		}
		if limit == "" && len(req.GetTasks()[i].GetCost()) > 0 {
			res.Warning = new(strings.TrimPrefix(res.GetWarning()+"; "+costWithoutLimit, "; "))
		}
		if into := a.Items[i].Into; into != nil {
			res.Id, res.Merged, res.Sequence = into.ID.String(), true, into.Sequence
			if a.Items[i].DeadlineIgnored {
				res.Warning = new(deadlineIgnored)
			}
		}
		// A try that is repeated finds what an earlier one has added. Nobody had added it before this call.
		res.AlreadyAdded = a.Items[i].Result == partition.AlreadyAdded && !a.Items[i].Tried
		if a.Items[i].Result == partition.DependencyRefused {
			res.Error = reason.Item(fanout.DependencyError(a.Items[i].Dependencies.Registration.Refusal))
		}
		if a.Items[i].Result == partition.TooLate {
			res.Error = reason.Item(errTooLate)
		}
		if a.Items[i].Result == partition.Full {
			res.Error = queuelength.QueueFull(r, a)
			e.Activity.Refused(background.QueueOf(id))
		}
		if a.Items[i].Result == partition.Elsewhere {
			res = passed[i]
			res.AlreadyAdded = res.GetAlreadyAdded() && !a.Items[i].Tried
		}
		resp.Results[i] = res
	}
	answer.partition.Response, answer.partition.Counts = resp, counts
	reuseAdd(a)
	return &answer.partition, nil
}

// encodeItems makes the items of an add to a queue. ttl applies to tasks that have none of their own.
func (e *Engine) encodeItems(a *partition.Add, queue string, tasks []*v1.TaskSpec, now int64, ttl time.Duration) (err error) {
	if a.Items == nil {
		a.Items = a.One[:]
	}
	a.Items = slices.Grow(a.Items[:0], len(tasks))[:len(tasks)]
	size := 0
	for _, t := range tasks {
		size += convert.BodySize(t)
	}
	buf := make([]byte, 0, size)
	for i, t := range tasks {
		it := &a.Items[i]
		if it.ID, err = apierr.ParseUUID(t.GetId()); err != nil {
			return err
		}
		it.AddedAt = now
		ttl := ttl
		if it.Arrival != nil && it.Arrival.Handler {
			ttl = 0 // It would expire for the same reason as the task that it reports.
		}
		var b rows.Body
		convert.Body(&b, it.ID, now, ttl, t)
		if r := t.GetRelayed(); r != nil {
			it.Relayed = relayedOf(r)
			it.Relayed.RecordAges(b.Constraints, now)
		}
		if it.Arrival != nil && it.Arrival.Moved && t.GetUnique() != nil {
			convert.Returned(&b, t)
		}
		if it.Arrival != nil && it.Arrival.Moved && t.GetHeaders()[api.HeaderFailure] != "" && e.Level.Level() >= feature.Fifth {
			b.Constraints = b.Constraints.With(rows.FlagIsHandler)
		}
		if it.Arrival != nil && it.Arrival.Caller != nil {
			b.SetCaller(it.Arrival.Caller)
		}
		if len(t.GetAfter()) > 0 && e.Level.Level() >= feature.ExtensibleRows {
			b.SetParents(convert.Parents(t, queue))
			if t.GetBatchSize() != 0 && e.Level.Level() >= feature.Fourth {
				b.MarkMembers()
			}
		}
		if steps := t.GetJournal().GetSteps(); len(steps) > 0 {
			var flags rows.TaskFlags
			it.Journal, flags = journal.Copy(steps)
			b.Constraints = b.Constraints.With(flags)
		}
		it.QueueTTL = ttl > 0 && t.GetTimeToLive() == nil
		if it.QueueTTL && convert.Waits(t) {
			// For a dependent it starts when the parents end. If they have, that counts as now, whatever the task's age.
			b.ExpiresAt = max(b.RunAt, now) + int64(ttl)
		}
		if b.ExpiresAt != 0 {
			b.ExpiresAt += max(e.Monotonic()-now, 0) // the wall clock is behind, perhaps for a while
		}
		it.RunAt, it.Constraints, it.Rule = b.RunAt, b.Constraints, convert.Rule(t)
		at := len(buf)
		buf = b.Append(buf)
		it.Body = buf[at:len(buf):len(buf)]
	}
	return nil
}

func relayedOf(r *v1.Relayed) partition.Relayed {
	age := r.GetAge().AsDuration()
	return partition.Relayed{
		Age:           int64(age),
		ContentAge:    int64(max(age, r.GetContentAge().AsDuration())),
		RefuseExpired: r.GetRefuseExpired(),
		BlocksBatch:   r.GetBlocksBatch(),
	}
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

// neverStarted returns results for the tasks that would expire before their time comes, nil for none. ttl applies
// to tasks that have none of their own.
func neverStarted(tasks []*v1.TaskSpec, now int64, ttl time.Duration) (refused []*v1.AddTasksResponse_Result) {
	for i, t := range tasks {
		if t.GetRunAt() == nil && t.GetDelay() == nil && t.GetUnique().GetDebounce() == nil {
			continue
		}
		now := convert.CreatedAt(t, now)
		start, field := t.GetRunAt().AsTime(), "run_at"
		if at := time.Unix(0, now).Add(t.GetDelay().AsDuration()); t.GetDelay() != nil && at.After(start) {
			start, field = at, "delay"
		}
		if rule := convert.Rule(t); rule != nil {
			if at := time.Unix(0, rule.Start(now, now)); at.After(start) {
				start, field = at, "unique.debounce"
			}
		}
		live := ttl
		if t.GetTimeToLive() != nil {
			live = t.GetTimeToLive().AsDuration()
		}
		// The queue's time to live of a dependent starts at its own time, at the earliest.
		if t.GetTimeToLive() == nil && convert.Waits(t) && field != "unique.debounce" {
			continue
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

// addTo submits an add until all its items are decided.
func (e *Engine) addTo(ctx context.Context, r *runner.Runner, a *partition.Add) error {
	room, err := e.Reserve(ctx, r, a, nil)
	if err != nil {
		return err
	}
	for {
		if err := r.Do(ctx, a); err != nil {
			return err
		}
		if a.WantsRegistration() {
			if err := e.AddDependents(ctx, r, a, func() error { return e.LookUpIDs(ctx, r, a) }); err != nil {
				return err
			}
		}
		undecided, wrote, here := false, false, 0
		for i := range a.Items {
			wrote = wrote || a.Items[i].Tried
			undecided = undecided || a.Items[i].Result == partition.NeedsLookup
			if res := a.Items[i].Result; res != partition.Elsewhere && res != partition.Full {
				here++
			}
		}
		a.Stored = a.Stored || wrote
		if !undecided && a.Refused && room.MayGrow() {
			if room, err = e.Reserve(ctx, r, a, room); err != nil {
				return err
			}
			a.RetryFull()
			continue
		}
		if !undecided {
			e.scaler.CountAdds(r, here)
			if a.Overflowed {
				e.DropOverflow(ctx, r)
			}
			if err := e.RecallAnswers(ctx, r.ID(), a.Items); err != nil {
				return err
			}
			if here > 0 && !wrote {
				// "Already added" is an acknowledgement, and no write has shown that the store still has these tasks.
				return r.Confirm(ctx)
			}
			return nil
		}
		if err := e.LookUpIDs(ctx, r, a); err != nil {
			return err
		}
	}
}

// finishAdd handles a batch that was refused because of stale partition counts. If a part of it has been stored, it
// routes the batch again itself. The caller would do the same, but would take that part for duplicates.
func (e *Engine) finishAdd(ctx context.Context, req *v1.AddTasksRequest, a *partition.Add, passed []*v1.AddTasksResponse_Result,
	refusal error,
) (*v1.PartitionAddTasksResponse, error) {
	var stored []int
	for i := range a.Items {
		if a.Items[i].Tried || passed != nil && passed[i] != nil && passed[i].GetError() == nil && !passed[i].GetAlreadyAdded() {
			stored = append(stored, i)
		}
	}
	if stored == nil {
		return nil, refusal
	}
	resp, err := e.AddTasks(ctx, req)
	if err != nil {
		return nil, reason.Uncertain(err)
	}
	for _, i := range stored {
		resp.Results[i].AlreadyAdded = false
	}
	return &v1.PartitionAddTasksResponse{Response: resp}, nil
}
