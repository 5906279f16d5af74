package explain

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/forecast"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// surveyedParents limits the dependencies and children, direct or not, whose own starts are forecast.
const surveyedParents = 3

// ExplainTask says why a task waits.
func (x *Explainer) ExplainTask(ctx context.Context, req *v1.ExplainTaskRequest) (*v1.ExplainTaskResponse, error) {
	release, err := acquire(ctx, x.forecasts)
	if err != nil {
		return nil, err
	}
	defer release()
	row, err := x.queues.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	parents := surveyedParents
	sc, task, err := x.taskScene(ctx, row, req.GetId(), req.GetKey(), &parents)
	if err != nil {
		return nil, err
	}
	resp := &v1.ExplainTaskResponse{State: task.GetState()}
	t := sc.Task()
	switch {
	case resp.State == v1.TaskState_TASK_STATE_DEAD:
		resp.Start = estimateProto(forecast.Estimate{Never: forecast.Dead})
		resp.Reasons = reasonsProto(row, x.heedHandling(ctx, task, sc.DeadTask(req.GetId(), x.deathOf(ctx, row, task)))...)
	case resp.State == v1.TaskState_TASK_STATE_EXPIRED:
		f := finding.Finding{Cause: finding.Expired}
		if at := task.GetExpiresAt(); at != nil {
			f.Time, f.Usual = max(time.Unix(0, x.queues.Now()).Sub(at.AsTime()), 0), at.AsTime().Sub(task.GetAddedAt().AsTime())
		}
		resp.Reasons = reasonsProto(row, forecast.Reason{Cause: forecast.Expires, Findings: []finding.Finding{f}})
	case t != nil && t.Leased:
		resp.State = v1.TaskState_TASK_STATE_LEASED
		if r, ok := sc.LeasedTask(); ok {
			resp.Reasons = reasonsProto(row, r)
		}
	}
	// Only a task that waits has a start to forecast.
	if t == nil || t.Leased {
		return resp, nil
	}
	done, err := acquire(ctx, x.simulations)
	if err != nil {
		return nil, err
	}
	defer done()
	e := sc.Explain()
	e.Reasons = append(e.Reasons, journalReasons(task)...)
	e.Start.AtLeast = e.Start.AtLeast || needsNewWorker(task) // The forecast counts on all workers.
	resp.Start = estimateProto(e.Start)
	resp.Reasons = reasonsProto(row, x.heedHandling(ctx, task, e.Reasons)...)
	resp.Basis = basisProto(sc.Basis())
	resp.TasksAhead, resp.TasksAheadEstimated = int64(math.Round(t.Ahead)), t.AheadEstimated
	if req.GetWhatIf() != nil {
		resp.WhatIfStart = estimateProto(sc.Start(whatIfOf(req.GetWhatIf())))
	}
	return resp, nil
}

// addVerdict tells a scene what is known about the whole queue, so that the two never contradict each other.
func addVerdict(sc *forecast.Scene, e *lag.Explanation) {
	sc.Growing = e.AddRate > e.CompleteRate
	if e.Trouble != nil {
		sc.Trouble = &forecast.Trouble{Finding: *e.Trouble, Standstill: e.Standstill, Mute: e.Mute}
	}
}

// taskScene returns a task with its scene. The scene has no task if the task is dead or has ended. parents is how many
// more dependencies may be surveyed.
func (x *Explainer) taskScene(ctx context.Context, row *v1.StoredQueue, id, key string, parents *int) (*forecast.Scene, *v1.Task, error) {
	sc := newScene(row)
	get := &v1.GetTaskRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Id: id, Key: key}
	got, err := x.queues.GetTask(ctx, get)
	task := got.GetTask()
	// Only a task that is still there has a kind.
	if err != nil || task.GetKind() == "" || task.GetState() == v1.TaskState_TASK_STATE_DEAD {
		return sc, task, err
	}
	sc.Kind = task.GetKind()
	var survey *forecast.Survey
	var home int32
	err = x.queues.Find(ctx, row.GetNamespace(), row.GetName(), id, task.GetKey(), func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (err error) {
		home = h.GetPartition()
		survey, err = askSurvey(ctx, peer, &v1.SurveyPartitionRequest{
			Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: home, TaskId: id, Kind: sc.Kind, Rows: SurveyRows,
		})
		return err
	})
	if reason.Of(err) == reason.TaskNotFound || err == nil && survey.Task == nil {
		// It has ended or died in the meantime.
		got, err = x.queues.GetTask(ctx, get)
		return sc, got.GetTask(), err
	}
	if err != nil {
		return nil, nil, err
	}
	if t := survey.Task; !t.Leased {
		noteHold(sc, t, row, task.GetFairnessKey(), x.queues.Now())
	}
	sc.Wait = waitOf(task, survey.Task)
	sc.Count(survey)
	sc.Include(survey)
	if err := x.surveyOthers(ctx, row, sc, home); err != nil {
		return nil, nil, err
	}
	if survey.Task.Leased {
		return sc, task, nil
	}
	trends := x.trendsIfAny(ctx, row.GetNamespace(), row.GetName())
	state, err := x.stateOf(ctx, row)
	if err != nil {
		return nil, nil, err
	}
	verdict := lag.Explain(state, minutesOf(row, trends, 0), lag.Options{})
	addVerdict(sc, &verdict)
	sc.SetLimit(state.Limit, state.Now)
	sc.Letter = letterOf(ctx, row, task)
	if row.GetPaused() || sc.Letter != nil {
		running, err := x.queues.RunningOperations(ctx, row.GetNamespace(), row.GetName())
		if err != nil {
			return nil, nil, err
		}
		if i := slices.IndexFunc(running, func(op *v1.Operation) bool { return convert.Moves(op) && op.GetState() == v1.Operation_STATE_RUNNING }); i >= 0 {
			sc.Move = running[i].GetId()
		}
	}
	if state.Silent.Tasks > 0 {
		sc.Silence = new(state.Silent.Finding())
	}
	if err := x.surveyParents(ctx, row, sc, parents); err != nil {
		return nil, nil, err
	}
	if err := x.surveyChildren(ctx, task, sc.Wait, parents); err != nil {
		return nil, nil, err
	}
	x.surveyHandler(ctx, task, sc, parents)
	return sc, task, x.surveyHead(ctx, row, sc, parents)
}

// noteHold lets a task wait for the end of a hold, if that comes after its own time.
func noteHold(sc *forecast.Scene, t *forecast.Task, row *v1.StoredQueue, key string, now int64) {
	held := queuerow.HeldFor(row, &key, now)
	if held.Seconds() <= max(t.Due, 0) {
		return
	}
	t.Due = held.Seconds()
	t.Ready = false
	sc.Hold = &finding.Finding{Cause: finding.BackingOff, Queue: sc.Queue, Time: held, Until: time.Unix(0, now).Add(held)}
	if held > queuerow.HeldFor(row, nil, now) {
		sc.Hold.Cause = finding.KeysBackingOff
		sc.Hold.Name = key
	}
}

// surveyHead adds the scene of the first task of the group, if that waits for tasks outside it, or for a worker of its kind.
func (x *Explainer) surveyHead(ctx context.Context, row *v1.StoredQueue, sc *forecast.Scene, left *int) error {
	t := sc.Task()
	if t.Line == nil || t.Line.Head == "" || *left == 0 {
		return nil
	}
	state := t.Line.HeadState
	held := state == forecast.HeadHeld
	if waits := state == forecast.HeadReady || state == forecast.HeadTimed; !held && (!waits || sc.TakesAnyKind()) {
		return nil
	}
	*left--
	head, _, err := x.taskScene(ctx, row, t.Line.Head, t.Key, left)
	if reason.Of(err) == reason.TaskNotFound {
		return nil
	}
	if err == nil && head.Task() != nil && (held || !head.Task().Leased && head.Unhandled()) {
		sc.Head = head
	}
	return err
}

// noteRemoval finds the operations that may have removed a dependency. Dependents are told only when these end.
func (x *Explainer) noteRemoval(ctx context.Context, namespace string, p forecast.Parent, sc *forecast.Scene) error {
	if sc.Removed != nil {
		return nil
	}
	running, err := x.queues.RunningOperations(ctx, namespace, p.Queue)
	removed := &forecast.Removal{Parent: p}
	for _, op := range running {
		if convert.RemovesTasks(op) {
			removed.Operations, sc.Removed = append(removed.Operations, op.GetId()), removed
		}
	}
	return err
}

// surveyParents adds the scenes of some tasks that the task of a scene depends on. Those in queues that the caller may not
// read are left out.
func (x *Explainer) surveyParents(ctx context.Context, row *v1.StoredQueue, sc *forecast.Scene, left *int) error {
	for _, p := range sc.Task().Parents {
		if p.Queue != row.GetName() && !access.Viewer(ctx).May(access.Read, row.GetNamespace(), p.Queue) {
			continue
		}
		parent, task, err := x.parentScene(ctx, row.GetNamespace(), p, left)
		switch why := reason.Of(err); {
		case why == reason.QueueNotFound: // It has ended, and the dependent is about to be told.
		case why == reason.TaskNotFound, err == nil && task.GetState() == v1.TaskState_TASK_STATE_CANCELLED:
			if err := x.noteRemoval(ctx, row.GetNamespace(), p, sc); err != nil {
				return err
			}
		case err != nil:
			return err
		case task.GetState() == v1.TaskState_TASK_STATE_DEAD:
			sc.Blocked = &p
			return nil
		case parent != nil && parent.Task() != nil:
			sc.Parents = append(sc.Parents, parent)
		}
	}
	return nil
}

// parentScene is like taskScene for a dependency. When no more may be surveyed, it returns only the task, because one
// dead dependency decides the answer.
func (x *Explainer) parentScene(ctx context.Context, namespace string, p forecast.Parent, left *int) (*forecast.Scene, *v1.Task, error) {
	if *left == 0 {
		got, err := x.queues.GetTask(ctx, &v1.GetTaskRequest{Namespace: namespace, Queue: p.Queue, Id: p.ID})
		return nil, got.GetTask(), err
	}
	*left--
	row, err := x.queues.GetRow(ctx, namespace, p.Queue)
	if err != nil {
		return nil, nil, err
	}
	return x.taskScene(ctx, row, p.ID, "", left)
}

// letterOf returns nil unless a task is a dead letter from another queue.
func letterOf(ctx context.Context, row *v1.StoredQueue, task *v1.Task) *forecast.Letter {
	death := task.GetDeath()
	origin := death.GetQueue()
	if death == nil || origin == row.GetName() {
		return nil
	}
	// The origin comes from a header, which not every reader may see.
	if !access.Viewer(ctx).May(access.Payloads, row.GetNamespace(), row.GetName()) {
		origin = ""
	}
	return &forecast.Letter{Origin: origin, Key: task.GetKey(), OfDependency: death.GetCause() == v1.DeathCause_DEATH_CAUSE_DEPENDENCY_FAILED}
}

// deathOf returns what matters for the redrive of a dead task. An error only costs a part of the advice.
func (x *Explainer) deathOf(ctx context.Context, row *v1.StoredQueue, task *v1.Task) forecast.Death {
	d := forecast.Death{Key: task.GetKey()}
	id, queue := task.GetDeath().GetDependency().GetId(), task.GetDeath().GetDependency().GetQueue()
	if id == "" || !access.Viewer(ctx).May(access.Read, row.GetNamespace(), queue) {
		return d
	}
	d.Parent = &forecast.Parent{Queue: queue, ID: id}
	got, err := x.queues.GetTask(ctx, &v1.GetTaskRequest{Namespace: row.GetNamespace(), Queue: queue, Id: id})
	switch got.GetTask().GetState() {
	case v1.TaskState_TASK_STATE_DEAD:
		d.ParentDead = true
	case v1.TaskState_TASK_STATE_CANCELLED, v1.TaskState_TASK_STATE_EXPIRED, v1.TaskState_TASK_STATE_MOVED, v1.TaskState_TASK_STATE_SUPERSEDED:
		d.ParentGone = true
	default:
		d.ParentGone = reason.Of(err) == reason.TaskNotFound || reason.Of(err) == reason.QueueNotFound
	}
	return d
}
