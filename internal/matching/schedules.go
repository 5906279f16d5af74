package matching

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/schedules"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/activity"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// This file connects the rules in package schedules with the root that stores them; see partition/schedules.go.

func (e *Engine) ChangeSchedule(ctx context.Context, req *v1.ChangeScheduleRequest) (*v1.ChangeScheduleResponse, error) {
	root, put := routing.Root(req.GetNamespace(), req.GetQueue()), req.GetPut() != nil
	if put && e.Router.NoRoom(e.BucketOf(root)) {
		return nil, apierr.ErrNoRoom(root.Queue)
	}
	edit, err := editOf(req, e.options.Level.Level())
	if err != nil {
		return nil, err
	}
	change := &partition.EditSchedule{Name: req.GetName(), Edit: edit, Quota: quota.Unlimited}
	var refuse func() error
	if e.options.Quota != nil {
		change.Quota, refuse = e.options.Quota(root.Namespace, quota.Schedules)
	}
	err = e.WithRunner(ctx, root, owner.CreateIf(put), func(r *runner.Runner) error {
		if err := e.checkCost(ctx, root.Namespace, r.Settings().NamedLimit, req.GetPut().GetTask().GetCost(), true); err != nil {
			return err
		}
		if err := r.Do(ctx, change); err != nil || change.New != change.Old {
			return err
		}
		// Without a write, nothing has shown that this node still owns the root.
		return r.Confirm(ctx)
	})
	switch {
	case err == partition.ErrScheduleQuota:
		return nil, refuse()
	case err == partition.ErrScheduleBytes:
		return nil, apierr.SchedulesTooLarge(root.Queue, e.options.Limits.ScheduleBytes)
	case err != nil:
		return nil, err
	case change.New != nil:
		s := schedules.Describe(change.New, root, api.DefaultNextFires)
		s.LastTaskPending = change.Pending
		return &v1.ChangeScheduleResponse{Schedule: s, TaskId: change.New.RunTask.String()}, nil
	case change.Old == nil:
		return nil, apierr.ScheduleNotFound(root.Queue, change.Name)
	}
	return &v1.ChangeScheduleResponse{}, nil
}

func editOf(req *v1.ChangeScheduleRequest, level feature.Level) (func(old *rows.Schedule, now int64) *rows.Schedule, error) {
	switch c := req.GetChange().(type) {
	case *v1.ChangeScheduleRequest_Put:
		// The same spec must have the same bytes, whatever the order of its headers.
		spec, err := proto.MarshalOptions{Deterministic: true}.Marshal(c.Put)
		if err == nil && schedules.Open(&rows.Schedule{Spec: spec}).Err == nil {
			return func(old *rows.Schedule, now int64) *rows.Schedule {
				return schedules.Own(schedules.Put(old, req.GetName(), spec, now, level), req.GetOwner())
			}, nil
		}
	case *v1.ChangeScheduleRequest_Paused:
		return func(old *rows.Schedule, now int64) *rows.Schedule { return schedules.SetPaused(old, c.Paused, now) }, nil
	case *v1.ChangeScheduleRequest_Run:
		id, err := apierr.ParseUUID(c.Run)
		return func(old *rows.Schedule, now int64) *rows.Schedule { return schedules.RequestRun(old, id, now) }, err
	case *v1.ChangeScheduleRequest_Keep:
		return func(old *rows.Schedule, _ int64) *rows.Schedule { return schedules.Keep(old, req.GetOwner()) }, nil
	case *v1.ChangeScheduleRequest_Omit:
		return func(old *rows.Schedule, now int64) *rows.Schedule {
			return schedules.Omit(old, req.GetOwner(), c.Omit.AsDuration(), now)
		}, nil
	case *v1.ChangeScheduleRequest_Delete:
		return func(*rows.Schedule, int64) *rows.Schedule { return nil }, nil
	}
	return nil, reason.New(codes.InvalidArgument, reason.InvalidSchedule, nil,
		"the node that owns the queue does not understand this schedule; check that all nodes have the same version and time zones")
}

// overlapTime bounds the search for the previous tasks of one round. Schedules that it does not reach stay due.
const overlapTime = 5 * time.Second

// fireSchedules decides one round.
func (e *Engine) fireSchedules(r *runner.Runner, due partition.FireSchedules) partition.Event {
	// The search may lead to this very partition, so it has to end when that is to be unloaded.
	ctx, cancel := context.WithTimeout(r.Serving(), overlapTime)
	defer cancel()
	fires := make([]partition.ScheduleFire, len(due.Due))
	var g errgroup.Group
	g.SetLimit(background.FanOut)
	for i, old := range due.Due {
		s := schedules.Open(old)
		if s.Err != nil {
			e.Log.Error("pausing a schedule that cannot be read; put it again and resume it", "queue", r.ID().String(), "schedule", s.Name, "err", s.Err)
		}
		fire := func(overlaps bool) {
			replaced, add := s.Fire(due.Now, routing.NewTaskID(due.Now), overlaps)
			fires[i] = partition.ScheduleFire{Old: old, New: s.Row(), Cancel: replaced, Add: add}
		}
		if !s.MindsOverlap() && !s.MayHaveMerged() {
			fire(false)
			continue
		}
		g.Go(func() (err error) {
			defer e.Catch(&err)
			var overlaps bool
			if s.LastTask, overlaps, err = e.LastTask(ctx, r.ID(), old); err == nil {
				fire(overlaps && s.MindsOverlap())
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		e.Log.Debug("cannot tell whether the previous task of a schedule has ended", "queue", r.ID().String(), "err", err)
	}
	fires = e.withinQuotas(r, slices.DeleteFunc(fires, func(f partition.ScheduleFire) bool { return f.Old == nil }))
	e.countFires(r.ID(), due, fires)
	return partition.SchedulesFired{Fires: fires}
}

// withinQuotas removes the fires whose tasks the namespace cannot take now. They pass no frontend, so without this a
// schedule would be a way around all quotas.
func (e *Engine) withinQuotas(r *runner.Runner, fires []partition.ScheduleFire) []partition.ScheduleFire {
	var sizes []int64
	for _, f := range fires {
		if f.Add != nil {
			sizes = append(sizes, int64(len(f.Add.Body)))
		}
	}
	admit := e.options.AdmitTasks
	if admit == nil || len(sizes) == 0 {
		return fires
	}
	room := admit(r.Serving(), r.ID().Namespace, sizes)
	return slices.DeleteFunc(fires, func(f partition.ScheduleFire) bool {
		if f.Add == nil {
			return false
		}
		room--
		return room < 0
	})
}

// countFires counts the decisions of a round. The few that a change or a crash then voids are counted again with the next.
func (e *Engine) countFires(id routing.Partition, r partition.FireSchedules, fires []partition.ScheduleFire) {
	count := func(event activity.ScheduleEvent, happened bool) {
		if happened {
			e.Activity.Scheduled(background.QueueOf(id), event, 1)
		}
	}
	for _, f := range fires {
		count(activity.Fired, f.New.Fired != f.Old.Fired)
		count(activity.Skipped, f.New.Skipped != f.Old.Skipped)
		count(activity.Replaced, f.Cancel != nil)
		count(activity.Missed, f.New.LastMissed != f.Old.LastMissed)
		if f.Add != nil || f.New.Skipped != f.Old.Skipped || f.New.LastMissed != f.Old.LastMissed {
			e.fireDelay.Observe(time.Duration(r.Now - f.Old.Due).Seconds())
		}
	}
	e.Activity.Scheduled(background.QueueOf(id), activity.Postponed, len(r.Due)-len(fires))
}
