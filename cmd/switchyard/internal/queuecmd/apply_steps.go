package queuecmd

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/queuefile"
)

// step is a change, with the call that makes it.
type step struct {
	*changeView
	call func(context.Context) error
}

// steps turns the server's plan into calls, and notes them in the view.
func (p *application) steps(plan *v1.PlanQueuesResponse) (steps []step) {
	declared := map[string]*v1.DeclaredQueue{}
	specs := map[scheduleName]*v1.ScheduleSpec{}
	for _, d := range p.file.Queues {
		declared[d.Name] = d
		for _, s := range d.Schedules {
			specs[scheduleName{d.Name, s.Name}] = s.Spec
		}
	}
	for _, q := range plan.GetQueues() {
		for _, w := range q.GetWarnings() {
			p.warn(q.GetName(), "", w.GetPath(), w.GetText())
		}
		if q.GetChange() == v1.PlannedChange_PLANNED_CHANGE_NONE {
			p.view.UnchangedQueues++
		} else {
			steps = append(steps, p.queueStep(q, declared[q.GetName()].GetConfig()))
		}
		for _, s := range q.GetSchedules() {
			for _, text := range s.GetWarnings() {
				p.warn(q.GetName(), s.GetName(), "", text)
			}
			if s.GetChange() == v1.PlannedChange_PLANNED_CHANGE_NONE {
				p.view.UnchangedSchedules++
			} else {
				steps = append(steps, p.scheduleStep(q.GetName(), s, specs[scheduleName{q.GetName(), s.GetName()}]))
			}
		}
	}
	for _, s := range steps {
		p.view.Changes = append(p.view.Changes, s.changeView)
	}
	return steps
}

func (p *application) queueStep(plan *v1.QueuePlan, config *v1.QueueConfig) step {
	view := viewChange(plan.GetChange(), queuefile.QueueDifferences(plan.GetPrevious(), config, plan.GetPaths()))
	view.Queue = plan.GetName()
	view.Paused = plan.GetPaused()
	return step{view, func(ctx context.Context) error {
		update := &v1.UpdateQueueRequest{Namespace: p.a.Namespace, Queue: plan.GetName(), Config: config}
		if plan.GetChange() == v1.PlannedChange_PLANNED_CHANGE_CREATE {
			_, err := p.conn.Queues.CreateQueue(ctx, &v1.CreateQueueRequest{Namespace: p.a.Namespace, Queue: plan.GetName(), Config: config})
			// A producer or a worker may have created it since the plan. Then all its settings are replaced.
			if reason.Of(err) != reason.QueueAlreadyExists {
				return err
			}
		} else {
			update.UpdateMask = &fieldmaskpb.FieldMask{Paths: plan.GetPaths()}
			update.ResetPartitions = slices.Contains(plan.GetPaths(), "partitions")
		}
		_, err := p.conn.Queues.UpdateQueue(ctx, update)
		return err
	}}
}

func (p *application) scheduleStep(queue string, plan *v1.SchedulePlan, spec *v1.ScheduleSpec) step {
	before := p.stored[scheduleName{queue, plan.GetName()}].GetSpec()
	view := viewChange(plan.GetChange(), queuefile.ScheduleDifferences(before, spec, plan.GetPaths()))
	view.Queue = queue
	view.Schedule = plan.GetName()
	view.Paused = plan.GetPaused()
	return step{view, func(ctx context.Context) error {
		if plan.GetChange() != v1.PlannedChange_PLANNED_CHANGE_DELETE {
			put := &v1.PutScheduleRequest{Namespace: p.a.Namespace, Queue: queue, Name: plan.GetName(), Spec: spec, Owner: plan.GetOwner()}
			_, err := p.conn.Schedules.PutSchedule(ctx, put)
			return err
		}
		_, err := p.conn.Schedules.DeleteSchedule(ctx, &v1.DeleteScheduleRequest{Namespace: p.a.Namespace, Queue: queue, Name: plan.GetName()})
		if reason.Of(err) == reason.ScheduleNotFound {
			return nil
		}
		return err
	}}
}

// execute makes the changes in their order, and stops at the first that fails, because later ones can depend on it.
func (p *application) execute(ctx context.Context, steps []step) error {
	for _, s := range steps {
		call, cancel := context.WithTimeout(ctx, p.a.Timeout)
		err := s.call(call)
		cancel()
		s.State = stateAfter(err)
		if err != nil {
			return err
		}
	}
	return nil
}

// stateAfter tells a refusal from a failure after which the change may have been made.
func stateAfter(err error) string {
	if err == nil {
		return stateDone
	}
	switch reason.From(err).Code() {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.FailedPrecondition, codes.PermissionDenied,
		codes.Unauthenticated, codes.ResourceExhausted:
		return stateFailed
	}
	return stateUnknown
}
