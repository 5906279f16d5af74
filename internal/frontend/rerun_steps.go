package frontend

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// keepSteps gives the copy of a task the journal that the task had before a step.
func (f *Frontend) keepSteps(ctx context.Context, t *v1.Task, from string, spec *v1.TaskSpec) error {
	if from == "" {
		return nil
	}
	if err := cmp.Or(f.require(feature.StepOperations), checkStepName("from_step", from)); err != nil {
		return err
	}
	var all []*v1.Step
	list := &v1.ListStepsRequest{Namespace: t.Namespace, Queue: t.Queue, Id: t.Id, Key: t.Key}
	for more := true; more; more = list.PageToken != "" {
		page, err := f.backend.ListSteps(ctx, list)
		if err != nil {
			return err
		}
		all = append(all, page.Steps...)
		list.PageToken = page.NextPageToken
	}
	at := slices.IndexFunc(all, func(s *v1.Step) bool { return s.Name == from && !isSent(s) })
	if at < 0 {
		return reason.New(codes.NotFound, reason.StepNotFound, nil, "task %s has no step %q", t.Id, from)
	}
	kept, err := stepsBefore(all, at)
	spec.Journal = &v1.Journal{Steps: kept}
	if limit := f.limits.Load().RequestBytes; proto.Size(spec) > limit {
		return tooLarge(reason.RequestTooLarge, "from_step", limit, "with the steps before %q, the copy has more than %d bytes; name an earlier step", from, limit)
	}
	return err
}

func isSent(s *v1.Step) bool {
	return s.Type == v1.StepType_STEP_TYPE_SIGNAL || s.Type == v1.StepType_STEP_TYPE_MESSAGE
}

// stepsBefore returns the entries that had their outcomes before entry at, followed by the signals and messages. As in a redrive, a signal
// that this entry has received is left out.
func stepsBefore(all []*v1.Step, at int) ([]*v1.Step, error) {
	var kept, consumed, sent []*v1.Step
	first := all[at]
	keeps := false
	for i, s := range all {
		switch {
		case s.Type == v1.StepType_STEP_TYPE_SIGNAL && first.Type == v1.StepType_STEP_TYPE_RECEIVE && s.Name == first.Signal:
			continue
		case s.GetDetails().GetAddressee() != "": // The waits of the copy have other addresses.
			continue
		case isSent(s):
			sent = append(sent, s)
			continue
		case s.Type == v1.StepType_STEP_TYPE_CHILD: // It goes with its gather.
		case i < at && s.Type == v1.StepType_STEP_TYPE_GATHER && !stands(s, first):
			return nil, invalid(reason.InvalidStep, "from_step", "the earlier step %q has not finished, and would add its children again; name that step", s.Name)
		default:
			keeps = i < at && stands(s, first)
		}
		if keeps {
			kept = append(kept, s)
		} else if s.Type == v1.StepType_STEP_TYPE_NEXT_MESSAGE && s.Signal != "" {
			consumed = append(consumed, &v1.Step{Name: s.Signal, Type: v1.StepType_STEP_TYPE_MESSAGE, State: v1.StepState_STEP_STATE_WAITING,
				Value: s.Value, Details: &v1.StepDetails{StartedAt: s.Details.GetEndedAt()}})
		}
	}
	return slices.Concat(kept, consumed, sent), nil
}

// stands reports whether the outcome of a step holds if a later one runs again.
func stands(s, later *v1.Step) bool {
	if s.State == v1.StepState_STEP_STATE_ABANDONED {
		return later.Order == nil || s.GetOrder() < later.GetOrder()
	}
	return s.State == v1.StepState_STEP_STATE_COMPLETED || s.State == v1.StepState_STEP_STATE_FAILED
}
