package frontend

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/schedules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/schedules/cron"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

const (
	maxCronBytes = 1024
	maxNextFires = 100
	maxJitter    = 24 * time.Hour
	maxInterval  = 10 * 365 * 24 * time.Hour
	// These two bound the tasks that one schedule adds when it catches up.
	maxMissed         = schedules.MostMissed
	maxGrace          = time.Hour
	defaultPruneGrace = 5 * time.Minute
	// lastYear keeps times well within the range of unix nanoseconds.
	lastYear = 2200
)

func (f *Frontend) PutSchedule(ctx context.Context, req *v1.PutScheduleRequest) (*v1.PutScheduleResponse, error) {
	return serve(ctx, f, v1.ScheduleService_PutSchedule_FullMethodName, req, f.putSchedule, func() error { return f.checkPut(req) })
}

func (f *Frontend) checkPut(req *v1.PutScheduleRequest) error {
	l := f.limits.Load()
	err := cmp.Or(l.schedule(&req.Namespace, req.Queue, req.Name), f.checkTimes(req.Spec), checkPolicies(req.Spec), l.checkTemplate(req.Spec))
	if req.Owner == api.FileOwner {
		return cmp.Or(err, f.require(feature.QueueFiles))
	}
	return cmp.Or(err, f.checkOwner(req.Owner))
}

func (f *Frontend) checkOwner(owner string) error {
	if owner == "" {
		return nil
	}
	return cmp.Or(f.limits.Load().checkName(reason.InvalidSchedule, "owner", owner), f.require(feature.ScheduleOwners))
}

func (f *Frontend) PruneSchedules(ctx context.Context, req *v1.PruneSchedulesRequest) (*v1.PruneSchedulesResponse, error) {
	return serve(ctx, f, v1.ScheduleService_PruneSchedules_FullMethodName, req, f.pruneSchedules, func() error {
		l := f.limits.Load()
		if req.Owner == "" {
			return invalid(reason.InvalidSchedule, "owner", "owner is empty; only the schedules of an owner can be pruned")
		}
		if n := len(req.Keep) + len(req.Queues); n > l.BatchItems {
			return tooLarge(reason.BatchTooLarge, "keep", l.BatchItems, "the request names %d schedules and queues, but at most %d are allowed", n, l.BatchItems)
		}
		req.Grace = cmp.Or(req.Grace, durationpb.New(defaultPruneGrace))
		err := cmp.Or(l.namespace(&req.Namespace), f.checkOwner(req.Owner), checkPeriod("grace", req.Grace, 0, maxInterval))
		for _, ref := range req.Keep {
			err = cmp.Or(err, l.schedule(&req.Namespace, ref.GetQueue(), ref.GetName()))
		}
		for _, queue := range req.Queues {
			err = cmp.Or(err, l.address(&req.Namespace, queue))
		}
		return err
	})
}

// pruneSchedules checks the caller's right to the queues that it names. The backend skips any others that it may not manage.
func (f *Frontend) pruneSchedules(ctx context.Context, req *v1.PruneSchedulesRequest) (_ *v1.PruneSchedulesResponse, err error) {
	for _, ref := range req.Keep {
		err = cmp.Or(err, needOn(access.Viewer(ctx), access.Manage, req.Namespace, ref.Queue, "keep"))
	}
	for _, queue := range req.Queues {
		err = cmp.Or(err, needOn(access.Viewer(ctx), access.Manage, req.Namespace, queue, "queues"))
	}
	if err != nil {
		return nil, err
	}
	return f.backend.PruneSchedules(ctx, req)
}

func (f *Frontend) putSchedule(ctx context.Context, req *v1.PutScheduleRequest) (*v1.PutScheduleResponse, error) {
	if err := f.checkMisread(ctx, req); err != nil {
		return nil, err
	}
	return f.backend.PutSchedule(ctx, req)
}

// checkMisread refuses a cron line that would be misread, unless the schedule has it already. Other doubts are only warnings.
func (f *Frontend) checkMisread(ctx context.Context, req *v1.PutScheduleRequest) error {
	if line, err := cron.Parse(req.Spec.Cron); err == nil && line.Misread {
		stored, err := f.backend.GetSchedule(ctx, &v1.GetScheduleRequest{Namespace: req.Namespace, Queue: req.Queue, Name: req.Name})
		if err != nil && reason.From(err).Code() != codes.NotFound {
			return err
		}
		if stored.GetSchedule().GetSpec().GetCron() != req.Spec.Cron {
			return invalid(reason.InvalidSchedule, "cron", "cron %.100q is ambiguous: %v", req.Spec.Cron, line.Doubt)
		}
	}
	return nil
}

func (f *Frontend) GetSchedule(ctx context.Context, req *v1.GetScheduleRequest) (*v1.GetScheduleResponse, error) {
	return serve(ctx, f, v1.ScheduleService_GetSchedule_FullMethodName, req, f.backend.GetSchedule, func() error {
		if req.NextFires = cmp.Or(req.NextFires, api.DefaultNextFires); req.NextFires < 0 || req.NextFires > maxNextFires {
			return tooLarge(reason.InvalidLimit, "next_fires", maxNextFires, "next_fires is %d; it must be between 1 and %d", req.NextFires, maxNextFires)
		}
		return f.limits.Load().schedule(&req.Namespace, req.Queue, req.Name)
	})
}

func (f *Frontend) ListSchedules(ctx context.Context, req *v1.ListSchedulesRequest) (*v1.ListSchedulesResponse, error) {
	return serve(ctx, f, v1.ScheduleService_ListSchedules_FullMethodName, req, f.backend.ListSchedules, func() error {
		l := f.limits.Load()
		err := l.namespace(&req.Namespace)
		if req.Queue != "" {
			err = l.address(&req.Namespace, req.Queue)
		}
		return cmp.Or(err, l.page(&req.PageSize, req.PageToken))
	})
}

func (f *Frontend) RunSchedule(ctx context.Context, req *v1.RunScheduleRequest) (*v1.RunScheduleResponse, error) {
	return serve(ctx, f, v1.ScheduleService_RunSchedule_FullMethodName, req, f.backend.RunSchedule, func() error {
		if req.TaskId == "" {
			req.TaskId = routing.NewTaskID(f.wall.UnixNano()).String()
		}
		return cmp.Or(f.limits.Load().schedule(&req.Namespace, req.Queue, req.Name), checkID("task_id", &req.TaskId))
	})
}

func (f *Frontend) PauseSchedule(ctx context.Context, req *v1.PauseScheduleRequest) (*v1.PauseScheduleResponse, error) {
	return serve(ctx, f, v1.ScheduleService_PauseSchedule_FullMethodName, req, f.backend.PauseSchedule, func() error {
		return f.limits.Load().schedule(&req.Namespace, req.Queue, req.Name)
	})
}

func (f *Frontend) ResumeSchedule(ctx context.Context, req *v1.ResumeScheduleRequest) (*v1.ResumeScheduleResponse, error) {
	return serve(ctx, f, v1.ScheduleService_ResumeSchedule_FullMethodName, req, f.backend.ResumeSchedule, func() error {
		return f.limits.Load().schedule(&req.Namespace, req.Queue, req.Name)
	})
}

func (f *Frontend) DeleteSchedule(ctx context.Context, req *v1.DeleteScheduleRequest) (*v1.DeleteScheduleResponse, error) {
	return serve(ctx, f, v1.ScheduleService_DeleteSchedule_FullMethodName, req, f.backend.DeleteSchedule, func() error {
		return f.limits.Load().schedule(&req.Namespace, req.Queue, req.Name)
	})
}

// schedule checks the three names that identify a schedule.
func (l *limits) schedule(namespace *string, queue, name string) error {
	return cmp.Or(l.address(namespace, queue), l.checkName(reason.InvalidSchedule, "name", name))
}

// checkTimes checks the fields that say when a schedule fires, and corrects the spelling of its time zone.
func (f *Frontend) checkTimes(s *v1.ScheduleSpec) error {
	switch {
	case (s.GetCron() == "") == (s.GetEvery() == nil):
		return invalid(reason.InvalidSchedule, "cron", "a schedule needs exactly one of cron and every")
	case s.Every != nil && s.TimeZone != "":
		return invalid(reason.InvalidSchedule, "time_zone", "time_zone applies only to cron; use cron for times of day")
	case len(s.Cron) > maxCronBytes:
		return tooLarge(reason.InvalidSchedule, "cron", maxCronBytes, "cron has %d bytes, but at most %d are allowed", len(s.Cron), maxCronBytes)
	case s.StartAt != nil && s.EndAt != nil && s.EndAt.AsTime().Before(s.StartAt.AsTime()):
		// An end in the past is fine: a program that declares the schedule must still start after it.
		return invalid(reason.InvalidSchedule, "end_at", "end_at is before start_at")
	case s.Cron != "":
		zone, err := schedules.ZoneName(s.TimeZone)
		if err != nil {
			return invalid(reason.InvalidSchedule, "time_zone", "%v; use an IANA name such as Europe/Berlin", err)
		}
		s.TimeZone = zone
		if err := f.checkCron(s.Cron); err != nil {
			return err
		}
	}
	return cmp.Or(checkPeriod("every", s.Every, time.Second, maxInterval), checkDate("start_at", s.StartAt), checkDate("end_at", s.EndAt))
}

func (f *Frontend) checkCron(text string) error {
	switch line, err := cron.Parse(text); {
	case err != nil:
		return invalid(reason.InvalidSchedule, "cron", "cron %q is not valid: %v", shorten(text), err)
	case !line.MatchesADate():
		return invalid(reason.InvalidSchedule, "cron", "cron %q is not valid: %v", shorten(text), cmp.Or(line.Doubt, errors.New("it matches no date")))
	case line.Recent:
		return f.require(feature.CronSpellings)
	}
	return nil
}

func checkPolicies(s *v1.ScheduleSpec) error {
	switch n := s.GetMaxMissed(); {
	case v1.ScheduleSpec_Missed_name[int32(s.GetMissed())] == "":
		return invalidEnum(reason.InvalidSchedule, "missed", s.Missed)
	case v1.ScheduleSpec_Overlap_name[int32(s.GetOverlap())] == "":
		return invalidEnum(reason.InvalidSchedule, "overlap", s.Overlap)
	case n < 0 || n > maxMissed:
		return tooLarge(reason.InvalidSchedule, "max_missed", maxMissed, "max_missed is %d; it must be between 1 and %d, or 0 for the default", n, maxMissed)
	case n != 0 && s.Missed != v1.ScheduleSpec_MISSED_ALL:
		return invalid(reason.InvalidSchedule, "max_missed", "max_missed applies only if missed is \"all\"")
	}
	return cmp.Or(checkPeriod("jitter", s.GetJitter(), 0, maxJitter), checkPeriod("grace", s.GetGrace(), time.Second, maxGrace))
}

// checkTemplate checks the task now, because nobody would hear of a refusal when the schedule fires.
func (l *limits) checkTemplate(s *v1.ScheduleSpec) error {
	switch t := s.GetTask(); {
	case t == nil:
		return invalid(reason.InvalidSchedule, "task", "the schedule has no task")
	case t.Id != "" || t.RunAt != nil || t.Delay != nil:
		return invalid(reason.InvalidSchedule, "task", "a scheduled task gets its ID and time from each run; remove id, run_at and delay")
	case t.Relayed != nil:
		return invalid(reason.InvalidSchedule, "task", "a scheduled task has no age; remove relayed")
	case len(t.After) > 0 || t.Batch != nil || t.BatchSize != 0:
		return invalid(reason.InvalidSchedule, "task", "a scheduled task cannot have dependencies or a batch; let its handler add such tasks")
	case t.Unique != nil && s.Overlap > v1.ScheduleSpec_OVERLAP_ALLOW:
		// Both say what happens while the previous task is unfinished.
		return invalid(reason.InvalidSchedule, "overlap", "overlap cannot be combined with a unique value on the task; use one of them")
	}
	return l.checkTask(s.Task)
}

func checkPeriod(field string, d *durationpb.Duration, low, high time.Duration) error {
	if d == nil {
		return nil
	}
	return checkDuration(reason.InvalidSchedule, field, d, low, high)
}

func checkDate(field string, at *timestamppb.Timestamp) error {
	if at != nil && (!at.IsValid() || at.Seconds < 0 || at.AsTime().Year() > lastYear) {
		return invalid(reason.InvalidSchedule, field, "%s must be a time in the years 1970 to %d", field, lastYear)
	}
	return nil
}
