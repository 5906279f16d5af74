package fanout

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/schedules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// planSchedules plans the schedules of a queue. It counts them against their limits in the order in which they would change.
func (q *Queues) planSchedules(ctx context.Context, namespace string, d *v1.DeclaredQueue) (plans []*v1.SchedulePlan, err error) {
	root := routing.Root(namespace, d.GetName())
	// The root has all of them in memory too, which matching.schedule_bytes limits.
	all, err := q.readSchedules(ctx, root, "", math.MaxInt, math.MaxInt)
	if err != nil {
		return nil, err
	}
	declared := map[string]bool{}
	for _, s := range d.GetSchedules() {
		declared[s.GetName()] = true
	}
	stored := map[string]*rows.Schedule{}
	size := 0
	for _, s := range all {
		if owner, _ := s.Owner(); owner == api.FileOwner && !declared[s.Name] {
			plans = append(plans, &v1.SchedulePlan{Name: s.Name, Change: v1.PlannedChange_PLANNED_CHANGE_DELETE, Paused: s.Paused})
			continue
		}
		stored[s.Name] = s
		size += partition.ScheduleSize(s)
	}
	count := int64(len(stored))
	limit, refuse := q.quota(namespace, quota.Schedules)
	seesContent := access.Viewer(ctx).May(access.Payloads, namespace, root.Queue)
	for _, s := range d.GetSchedules() {
		old := stored[s.GetName()]
		plan, err := planSchedule(root, old, s, seesContent)
		if err != nil {
			return nil, apierr.OfDeclared(err, root.Queue, s.GetName())
		}
		if end := s.GetSpec().GetEndAt(); end != nil && end.GetSeconds() < q.now()/int64(time.Second) {
			plan.Warnings = append(plan.Warnings, "its end_at is over, so it never fires")
		}
		plans = append(plans, plan)
		if plan.Change == v1.PlannedChange_PLANNED_CHANGE_NONE {
			continue
		}
		if old == nil {
			count++
		}
		growth := scheduleGrowth(old, s)
		size += growth
		switch {
		case old == nil && limit >= 0 && count > limit:
			err = refuse()
		case growth > 0 && q.scheduleBytes > 0 && size > q.scheduleBytes:
			err = apierr.SchedulesTooLarge(root.Queue, q.scheduleBytes)
		case q.router.NoRoom(q.BucketOf(root)):
			err = apierr.ErrNoRoom(root.Queue)
		}
		if err != nil {
			return nil, apierr.OfDeclared(err, root.Queue, s.GetName())
		}
	}
	return plans, nil
}

// scheduleGrowth returns how much more memory a schedule would take. old may be nil.
func scheduleGrowth(old *rows.Schedule, s *v1.DeclaredSchedule) int {
	if old != nil {
		return proto.Size(s.GetSpec()) - len(old.Spec)
	}
	created := schedules.Own(&rows.Schedule{Name: s.GetName()}, api.FileOwner)
	return partition.ScheduleSize(created) + proto.Size(s.GetSpec())
}

// planSchedule compares a schedule, which may be nil, with its declaration.
func planSchedule(root routing.Partition, old *rows.Schedule, s *v1.DeclaredSchedule, seesContent bool) (*v1.SchedulePlan, error) {
	plan := &v1.SchedulePlan{Name: s.GetName(), Warnings: schedules.Warnings(s.GetSpec())}
	want := schedules.Normal(s.GetSpec())
	if old == nil {
		plan.Change = v1.PlannedChange_PLANNED_CHANGE_CREATE
		plan.Owner = api.FileOwner
		plan.Paths = differences(schedules.Normal(nil).ProtoReflect(), want.ProtoReflect(), "")
		return plan, nil
	}
	now := schedules.Describe(old, root, 0)
	if now.Owner != "" && now.Owner != api.FileOwner {
		// The two would undo each other's changes.
		return nil, reason.New(codes.InvalidArgument, reason.InvalidSchedule, nil,
			"schedule %q is declared by the program %q; leave it out, or remove it from that program and delete it first", old.Name, now.Owner)
	}
	have := schedules.Normal(now.Spec)
	if !seesContent {
		// A comparison would tell the caller whether it has guessed the content.
		have.Task.Payload = want.Task.Payload
		have.Task.PayloadFormat = want.Task.PayloadFormat
		have.Task.JsonBytes = want.Task.JsonBytes
		have.Task.Headers = want.Task.Headers
		plan.Warnings = append(plan.Warnings, `it counts as changed, because its payload and headers cannot be compared without the right "payloads"`)
	}
	plan.Paused = old.Paused
	plan.Paths = differences(have.ProtoReflect(), want.ProtoReflect(), "")
	if len(plan.Paths) == 0 && seesContent {
		plan.Change = v1.PlannedChange_PLANNED_CHANGE_NONE
		return plan, nil
	}
	plan.Change = v1.PlannedChange_PLANNED_CHANGE_UPDATE
	if now.Owner == "" {
		plan.Warnings = append(plan.Warnings, "it was not created from a file, so it stays when it leaves the file")
	}
	return plan, nil
}
