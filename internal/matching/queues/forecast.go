package queues

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/forecast"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Gathering the scene for package forecast, and putting its answers into the API's terms.

const (
	// SurveyRows is how many rows of each sort are read in the partition of the task. Of the others, only the shares of
	// their streams matter, so otherRows are enough.
	SurveyRows = 10_000
	otherRows  = 2000
	// surveyedPartitions bounds the partitions whose backlogs are read. The others are only counted.
	surveyedPartitions = 8
	// surveyedParents bounds the dependencies whose own starts are forecast, direct or not.
	surveyedParents = 3
	// forecastsAtOnce bounds the forecasts of a node, for the sake of its memory. Most of their time is spent waiting for
	// partitions. simulationsAtOnce bounds those that keep a core busy.
	forecastsAtOnce   = 16
	simulationsAtOnce = 2
)

// ExplainTask says why a task waits; see TaskService.
func (q *Queues) ExplainTask(ctx context.Context, req *v1.ExplainTaskRequest) (*v1.ExplainTaskResponse, error) {
	leave, err := takePlace(ctx, q.forecasts)
	if err != nil {
		return nil, err
	}
	defer leave()
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	parents := surveyedParents
	sc, state, err := q.taskScene(ctx, row, req.GetId(), req.GetKey(), &parents)
	if err != nil {
		return nil, err
	}
	resp := &v1.ExplainTaskResponse{State: state}
	t := sc.Task()
	if state == v1.TaskState_TASK_STATE_DEAD {
		resp.Start, resp.Reasons = estimateProto(forecast.Estimate{Never: forecast.Dead}), reasonsProto(sc.DeadTask(req.GetId(), q.deathOf(ctx, req))...)
	}
	if state == v1.TaskState_TASK_STATE_EXPIRED {
		resp.Reasons = reasonsProto(sc.ExpiredTask())
	}
	if t != nil && t.Leased {
		if r, ok := sc.LeasedTask(); ok {
			resp.Reasons = reasonsProto(r)
		}
	}
	// Only a task that waits has a start to forecast.
	if t == nil || t.Leased {
		return resp, nil
	}
	done, err := takePlace(ctx, q.simulations)
	if err != nil {
		return nil, err
	}
	defer done()
	e := sc.Explain()
	sc.DoubtWorkers(e.Reasons)
	resp.Start, resp.Reasons, resp.Basis = estimateProto(e.Start), reasonsProto(e.Reasons...), basisProto(sc.Basis())
	resp.TasksAhead, resp.TasksAheadEstimated = int64(math.Round(t.Ahead)), t.AheadEstimated
	if req.GetWhatIf() != nil {
		resp.WhatIfStart = estimateProto(sc.Start(whatIfOf(req.GetWhatIf())))
	}
	return resp, nil
}

// forecastQueue says when a queue will have caught up, as it is and after a change.
func (q *Queues) forecastQueue(ctx context.Context, row *v1.StoredQueue, change *v1.WhatIf, verdict *lag.Explanation) (*v1.QueueForecast, error) {
	leave, err := takePlace(ctx, q.forecasts)
	if err != nil {
		return nil, err
	}
	defer leave()
	sc := newScene(row)
	addVerdict(sc, verdict)
	if err := q.surveyOthers(ctx, row, sc, -1); err != nil {
		return nil, err
	}
	done, err := takePlace(ctx, q.simulations)
	if err != nil {
		return nil, err
	}
	defer done()
	outcome := func(w forecast.WhatIf) *v1.QueueForecast_Outcome {
		o := sc.CatchUp(w)
		return &v1.QueueForecast_Outcome{CaughtUp: estimateProto(o.CaughtUp), LimitedBy: v1.WaitCause(o.LimitedBy), Workers: int32(o.Workers)}
	}
	return &v1.QueueForecast{Present: outcome(forecast.WhatIf{}), Changed: outcome(whatIfOf(change)), Basis: basisProto(sc.Basis())}, nil
}

// deadlinesOf returns the deadlines of the tasks that wait for workers. The setting of the queue does not tell them: it may
// have changed, and tasks can have a time to live of their own. An error only costs the warning.
func (q *Queues) deadlinesOf(ctx context.Context, row *v1.StoredQueue, s *lag.State) (all []lag.Deadline) {
	if !s.Waiting() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, historyWait)
	defer cancel()
	// Autoscalers ask all the time, so no backlog is read unless it has a deadline.
	var some atomic.Bool
	_ = q.each(ctx, CountsOf(row).GetRead(), func(ctx context.Context, n int32) error {
		return q.callRemaining(ctx, routing.Root(row.GetNamespace(), row.GetName()).Sibling(n), func(peer v1.MatchingServiceServer) error {
			survey, err := askSurvey(ctx, peer, &v1.SurveyPartitionRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: n})
			if err == nil && survey.Mortal {
				some.Store(true)
			}
			return err
		})
	})
	if !some.Load() {
		return nil
	}
	leave, err := takePlace(ctx, q.forecasts)
	if err != nil {
		return nil
	}
	defer leave()
	sc := newScene(row)
	if q.surveyOthers(ctx, row, sc, -1) != nil {
		return nil
	}
	for _, d := range sc.Deadlines() {
		all = append(all, lag.Deadline(d))
	}
	return all
}

// addVerdict tells a scene what is known about the whole queue, so that the two never contradict each other.
func addVerdict(sc *forecast.Scene, e *lag.Explanation) {
	sc.Growing = e.AddRate > e.CompleteRate
	if e.Trouble != "" {
		sc.Trouble = &forecast.Trouble{Text: e.Trouble, Command: troubleCommand(sc, e), Standstill: e.Standstill, Futile: e.Futile, Mute: e.Mute}
	}
}

// takePlace waits until there is room in a semaphore.
func takePlace(ctx context.Context, places chan struct{}) (leave func(), err error) {
	select {
	case places <- struct{}{}:
		return func() { <-places }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func newScene(row *v1.StoredQueue) *forecast.Scene {
	sc := &forecast.Scene{Limits: ForecastLimits(row), Queue: row.GetName()}
	if row.GetNamespace() != "default" {
		sc.Namespace = row.GetNamespace()
	}
	return sc
}

// taskScene returns the scene of a task, and its state. The scene has no task if that is dead or has ended. parents is
// how many of its dependencies may still be surveyed.
func (q *Queues) taskScene(ctx context.Context, row *v1.StoredQueue, id, key string, parents *int) (*forecast.Scene, v1.TaskState, error) {
	sc := newScene(row)
	get := &v1.GetTaskRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Id: id, Key: key}
	got, err := q.GetTask(ctx, get)
	task := got.GetTask()
	if at := task.GetExpiresAt(); at != nil {
		sc.Lifetime, sc.ExpiredFor = at.AsTime().Sub(task.GetAddedAt().AsTime()).Seconds(), time.Unix(0, q.now()).Sub(at.AsTime()).Seconds()
	}
	// Only a task that is still there has a kind.
	if err != nil || task.GetKind() == "" || task.GetState() == v1.TaskState_TASK_STATE_DEAD {
		return sc, task.GetState(), err
	}
	sc.Kind = task.GetKind()
	var survey *forecast.Survey
	var home int32
	err = q.find(ctx, row.GetNamespace(), row.GetName(), id, task.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (err error) {
		home = h.GetPartition()
		survey, err = askSurvey(ctx, peer, &v1.SurveyPartitionRequest{
			Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: home, TaskId: id, Kind: sc.Kind, Rows: SurveyRows,
		})
		return err
	})
	if reason.Of(err) == reason.TaskNotFound || err == nil && survey.Task == nil {
		// It has ended or died in the meantime.
		got, err = q.GetTask(ctx, get)
		return sc, got.GetTask().GetState(), err
	}
	if err != nil {
		return nil, 0, err
	}
	sc.Count(survey)
	sc.Include(survey)
	if err := q.surveyOthers(ctx, row, sc, home); err != nil {
		return nil, 0, err
	}
	if survey.Task.Leased {
		return sc, v1.TaskState_TASK_STATE_LEASED, nil
	}
	trends := q.trendsIfAny(ctx, row.GetNamespace(), row.GetName())
	state, err := q.stateOf(ctx, row)
	if err != nil {
		return nil, 0, err
	}
	verdict := lag.Explain(state, minutesOf(row, trends, 0), lag.Options{})
	addVerdict(sc, &verdict)
	sc.Letter = letterOf(ctx, row, task, !state.DeadLetters)
	if row.GetPaused() || sc.Letter != nil {
		if sc.Move, err = q.runningMove(ctx, row); err != nil {
			return nil, 0, err
		}
	}
	if s := state.Silent; s.Tasks > 0 {
		sc.Silence = &forecast.Silence{Text: s.String(), Command: releaseCommand(sc)}
	}
	if verdict.Cause == lag.Stalled && !verdict.PutBack && sc.Silence == nil {
		sc.TakeBack = sc.Command("task update", []string{sc.Queue}, "--release", "--silent-for", lag.SuspectAfter.String())
	}
	if verdict.Mute {
		sc.Trouble.Suspects = q.suspects(ctx, row)
	}
	if err := q.surveyParents(ctx, row, sc, parents); err != nil {
		return nil, 0, err
	}
	return sc, task.GetState(), q.surveyHead(ctx, row, sc, parents)
}

// surveyHead adds the scene of the first task of the group, if that waits for tasks outside of it.
func (q *Queues) surveyHead(ctx context.Context, row *v1.StoredQueue, sc *forecast.Scene, left *int) error {
	t := sc.Task()
	if t.Line == nil || t.Line.HeadState != forecast.HeadHeld || *left == 0 {
		return nil
	}
	*left--
	head, _, err := q.taskScene(ctx, row, t.Line.Head, t.Key, left)
	if reason.Of(err) == reason.TaskNotFound {
		return nil
	}
	if err == nil && head.Task() != nil {
		sc.Head = head
	}
	return err
}

// noteRemoval finds the operations that may have removed a dependency. Its dependents learn of that only at their end.
func (q *Queues) noteRemoval(ctx context.Context, namespace string, p forecast.Parent, sc *forecast.Scene) error {
	if sc.Removed != nil {
		return nil
	}
	running, err := q.readOperations(ctx, routing.Root(namespace, p.Queue), true)
	removed := &forecast.Removal{Parent: p}
	for _, op := range running {
		if RemovesTasks(op) {
			removed.Operations, sc.Removed = append(removed.Operations, op.GetId()), removed
		}
	}
	return err
}

// RemovesTasks reports whether an operation cancels or drops tasks.
func RemovesTasks(op *v1.Operation) bool {
	a := op.GetRequest().GetAction()
	return !op.GetRequest().GetDryRun() && (a == v1.TaskAction_TASK_ACTION_CANCEL || a == v1.TaskAction_TASK_ACTION_DROP)
}

// surveyParents adds the scenes of some tasks that the task of a scene depends on. Those in queues that the caller may not
// read are left out.
func (q *Queues) surveyParents(ctx context.Context, row *v1.StoredQueue, sc *forecast.Scene, left *int) error {
	for _, p := range sc.Task().Parents {
		if p.Queue != row.GetName() && !access.Viewer(ctx).May(access.Read, row.GetNamespace(), p.Queue) {
			continue
		}
		parent, state, err := q.parentScene(ctx, row.GetNamespace(), p, left)
		switch why := reason.Of(err); {
		case why == reason.QueueNotFound: // It has ended, and the news is on its way.
		case why == reason.TaskNotFound, err == nil && state == v1.TaskState_TASK_STATE_CANCELLED:
			if err := q.noteRemoval(ctx, row.GetNamespace(), p, sc); err != nil {
				return err
			}
		case err != nil:
			return err
		case state == v1.TaskState_TASK_STATE_DEAD:
			sc.Blocked = &p
			return nil
		case parent != nil && parent.Task() != nil:
			sc.Parents = append(sc.Parents, parent)
		}
	}
	return nil
}

// parentScene is like taskScene for a dependency. When no more may be surveyed, it returns only the state, since a single
// one that is dead decides the answer.
func (q *Queues) parentScene(ctx context.Context, namespace string, p forecast.Parent, left *int) (*forecast.Scene, v1.TaskState, error) {
	if *left == 0 {
		got, err := q.GetTask(ctx, &v1.GetTaskRequest{Namespace: namespace, Queue: p.Queue, Id: p.ID})
		return nil, got.GetTask().GetState(), err
	}
	*left--
	row, err := q.GetRow(ctx, namespace, p.Queue)
	if err != nil {
		return nil, 0, err
	}
	return q.taskScene(ctx, row, p.ID, "", left)
}

// surveyOthers adds all partitions but one to a scene.
func (q *Queues) surveyOthers(ctx context.Context, row *v1.StoredQueue, sc *forecast.Scene, but int32) error {
	var others []int32
	for n := range CountsOf(row).GetRead() {
		if n != but {
			others = append(others, n)
		}
	}
	ask := func(numbers []int32, rows int32, got func(i int32, s *forecast.Survey)) error {
		var mu sync.Mutex
		return q.each(ctx, int32(len(numbers)), func(ctx context.Context, i int32) error {
			req := &v1.SurveyPartitionRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: numbers[i], Kind: sc.Kind, Rows: rows}
			return q.callOwner(ctx, routing.Root(req.Namespace, req.Queue).Sibling(req.Partition), func(peer v1.MatchingServiceServer) error {
				s, err := askSurvey(ctx, peer, req)
				if err == nil {
					mu.Lock()
					defer mu.Unlock()
					got(i, s)
				}
				return err
			})
		})
	}
	// Of many partitions, those with the most tasks are read. Finding them takes a first round.
	many := len(others) > surveyedPartitions
	if many {
		waiting := map[int32]int64{}
		err := ask(others, 0, func(i int32, s *forecast.Survey) {
			waiting[others[i]] = s.Waiting
			sc.Count(s)
		})
		if err != nil {
			return err
		}
		slices.SortStableFunc(others, func(a, b int32) int { return cmp.Compare(waiting[b], waiting[a]) })
		others = others[:surveyedPartitions]
	}
	surveys := make([]*forecast.Survey, len(others))
	if err := ask(others, otherRows, func(i int32, s *forecast.Survey) { surveys[i] = s }); err != nil {
		return err
	}
	for _, s := range surveys {
		if !many {
			sc.Count(s)
		}
		sc.Include(s)
	}
	return nil
}

func askSurvey(ctx context.Context, peer v1.MatchingServiceServer, req *v1.SurveyPartitionRequest) (*forecast.Survey, error) {
	resp, err := peer.SurveyPartition(ctx, req)
	if err != nil {
		return nil, err
	}
	s := &forecast.Survey{}
	if err := json.Unmarshal(resp.GetSurvey(), s); err != nil || !s.Valid() {
		return nil, reason.New(codes.Internal, reason.Internal, nil, "the summary of partition %d cannot be read; do all nodes run the same version?", req.GetPartition())
	}
	return s, nil
}

// ForecastLimits returns the settings of a queue that a forecast depends on.
func ForecastLimits(row *v1.StoredQueue) forecast.Limits {
	l := forecast.Limits{Paused: row.GetPaused(), Partitions: int(CountsOf(row).GetRead())}
	c := row.GetConfig()
	if c == nil {
		return l
	}
	l.Rate, l.FairnessRate, l.Concurrency, l.KeyConcurrency = c.RateLimit, c.KeyRateLimit, c.Concurrency, c.KeyConcurrency
	l.Ordered, l.SkipDead = c.Ordered, c.SkipDead
	l.FairnessRates, l.Weights, l.KeyOverrides = map[string]float64{}, map[string]float64{}, map[string]int32{}
	for _, k := range c.FairnessKeys {
		if k.RateLimit != nil {
			l.FairnessRates[k.Key] = *k.RateLimit
		}
		if k.Weight > 0 {
			l.Weights[k.Key] = k.Weight
		}
	}
	for _, o := range c.KeyOverrides {
		if o.Concurrency != nil {
			l.KeyOverrides[o.Key] = *o.Concurrency
		}
	}
	return l
}

func whatIfOf(w *v1.WhatIf) (out forecast.WhatIf) {
	if w == nil {
		return out
	}
	out.MoreWorkers, out.Rate = int(w.MoreWorkers), w.RateLimit
	if w.Workers != nil {
		out.Workers = new(int(*w.Workers))
	}
	if w.NoRateLimit {
		out.Rate = new(math.Inf(1))
	}
	return out
}

func estimateProto(e forecast.Estimate) *v1.Estimate {
	if e.Never != forecast.NoCause {
		return &v1.Estimate{NeverBecause: v1.WaitCause(e.Never)}
	}
	return &v1.Estimate{Wait: durationpb.New(forecast.Duration(e.Wait)), AtLeast: e.AtLeast}
}

func reasonsProto(reasons ...forecast.Reason) (out []*v1.WaitReason) {
	for _, r := range reasons {
		p := &v1.WaitReason{Cause: v1.WaitCause(r.Cause), Text: r.Text, TaskId: r.TaskID}
		for _, m := range r.Remedies {
			p.Remedies = append(p.Remedies, &v1.WaitReason_Remedy{Text: m.Text, Command: m.Command, Start: estimateProto(m.Start)})
		}
		out = append(out, p)
	}
	return out
}

func basisProto(b forecast.Basis) *v1.ForecastBasis {
	p := &v1.ForecastBasis{Workers: int32(b.Workers), Capacity: int64(b.Capacity), AddRate: b.AddRate}
	if b.Measured {
		p.RunTime = durationpb.New(forecast.Duration(b.RunTime))
	}
	return p
}
