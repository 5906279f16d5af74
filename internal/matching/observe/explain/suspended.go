package explain

import (
	"context"
	"sync"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/forecast"
)

var waitCauses = map[v1.StepType]forecast.Cause{
	v1.StepType_STEP_TYPE_SLEEP: forecast.Sleep, v1.StepType_STEP_TYPE_RECEIVE: forecast.Signal, v1.StepType_STEP_TYPE_GATHER: forecast.Children,
	v1.StepType_STEP_TYPE_RUN: forecast.Sleep, v1.StepType_STEP_TYPE_NEXT_MESSAGE: forecast.Signal,
}

// waitOf returns the wait of a task, or nil unless both the task and its later survey have one.
func waitOf(task *v1.Task, surveyed *forecast.Task) *forecast.Wait {
	step := task.GetRun().GetWaiting()
	cause := waitCauses[step.GetType()]
	d := step.GetDetails()
	if cause == forecast.NoCause || surveyed.Suspended == nil {
		return nil
	}
	return &forecast.Wait{Cause: cause, Step: step.GetName(), Signals: d.GetSignals(), Left: *surveyed.Suspended,
		Retry: step.GetType() == v1.StepType_STEP_TYPE_RUN, Message: step.GetType() == v1.StepType_STEP_TYPE_NEXT_MESSAGE, Others: int64(task.GetRun().GetWaits() - 1),
		Open: int(d.GetChildren() - d.GetChildrenEnded()), Total: int(d.GetChildren())}
}

// surveyChildren adds the scenes of some children that a task waits for. The last ones are likely to end last. Those in
// queues that the caller may not read are left out.
func (x *Explainer) surveyChildren(ctx context.Context, task *v1.Task, wait *forecast.Wait, left *int) error {
	if wait == nil || wait.Open == 0 || *left == 0 {
		return nil
	}
	ns := task.GetNamespace()
	req := &v1.ListStepsRequest{Namespace: ns, Queue: task.GetQueue(), Id: task.GetId(), Key: task.GetKey(), MaxValueBytes: 1}
	var open []forecast.Parent
	for more := true; more; more = req.PageToken != "" {
		page, err := x.queues.ListSteps(ctx, req)
		if err != nil {
			return err
		}
		for _, s := range page.GetSteps() {
			child := s.GetTask()
			if s.GetType() == v1.StepType_STEP_TYPE_CHILD && s.GetName() == wait.Step && s.GetState() == v1.StepState_STEP_STATE_WAITING &&
				access.Viewer(ctx).May(access.Read, ns, child.GetQueue()) {
				open = append(open, forecast.Parent{Queue: child.GetQueue(), ID: child.GetId()})
			}
		}
		req.PageToken = page.GetNextPageToken()
	}
	for i := len(open) - 1; i >= 0 && *left > 0; i-- {
		child, _, err := x.parentScene(ctx, ns, open[i], left)
		switch why := reason.Of(err); {
		case why == reason.QueueNotFound, why == reason.TaskNotFound: // It is on its way.
		case err != nil:
			return err
		case child.Task() != nil:
			wait.Children = append(wait.Children, child)
		}
	}
	return nil
}

// setSuspendedAside takes the suspended tasks out of the held ones. After an error, some still count as dependents.
func (x *Explainer) setSuspendedAside(ctx context.Context, row *v1.StoredQueue, s *lag.State) {
	if s.Dependents == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyWait)
	defer cancel()
	var mu sync.Mutex
	_ = x.eachPartition(ctx, row, func(ctx context.Context, owner v1.MatchingServiceServer, n int32) error {
		survey, err := askSurvey(ctx, owner, &v1.SurveyPartitionRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: n})
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			found := min(survey.Suspended, s.Dependents)
			s.Suspended += found
			s.Held -= found
			s.Dependents -= found
			s.SuspendedSampled = s.SuspendedSampled || survey.Sampled
		}
		return err
	})
}
