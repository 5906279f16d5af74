package explain

import (
	"cmp"
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/forecast"
)

// surveyHandler adds the failure handler that a redriven task waits for, if there is one.
func (x *Explainer) surveyHandler(ctx context.Context, task *v1.Task, sc *forecast.Scene, left *int) {
	if task.GetHeldBy() != v1.HoldReason_HOLD_REASON_FAILURE_HANDLER {
		return
	}
	h := &forecast.Handler{}
	sc.Wait = &forecast.Wait{Cause: forecast.Dependency, Handler: h}
	ref := task.GetFailureHandler()
	if ref == nil || !access.Viewer(ctx).May(access.Read, task.GetNamespace(), ref.GetQueue()) {
		return
	}
	h.Parent = forecast.Parent{Queue: ref.GetQueue(), ID: ref.GetId()}
	// That its queue cannot be reached may be the very reason for the wait.
	scene, handler, err := x.parentScene(ctx, task.GetNamespace(), h.Parent, left)
	h.Dead = handler.GetState() == v1.TaskState_TASK_STATE_DEAD
	if err == nil && scene != nil && scene.Task() != nil {
		h.Scene = scene
	}
}

// heedHandling keeps the remedies for a task from contradicting a failure handler or a caller.
func (x *Explainer) heedHandling(ctx context.Context, task *v1.Task, reasons []forecast.Reason) []forecast.Reason {
	for i := range reasons {
		r := &reasons[i]
		for k := range r.Remedies {
			m := &r.Remedies[k]
			if m.Action != finding.Redrive && m.Action != finding.RedriveGroup && m.Action != finding.SendBack {
				continue
			}
			dead := task
			if m.Task != "" && m.Task != task.GetId() {
				dead = x.taskIfVisible(ctx, task.GetNamespace(), &v1.TaskRef{Queue: cmp.Or(m.Queue, task.GetQueue()), Id: m.Task})
			}
			if dead.GetFailureHandled() {
				adviseAgainstRedrive(r, k, dead == task, dead.GetRun().GetSteps() > 0)
				break
			}
			// The field is set for all tasks with a handler or a gather, if the server has the feature.
			if dead != nil && dead.FailureHandled != nil {
				m.SkipHandled = true
				x.deferToCaller(ctx, dead, m)
			}
			if m.Task == dead.GetId() || m.Action == finding.RedriveGroup {
				heedJournal(dead, r, m)
			}
		}
	}
	return reasons
}

// adviseAgainstRedrive replaces remedy k and those that follow from it. own says that it is about the task being explained.
func adviseAgainstRedrive(r *forecast.Reason, k int, own, hasSteps bool) {
	r.Findings = append(r.Findings, finding.Finding{Cause: finding.FailureHandled})
	r.Remedies = r.Remedies[:k+1]
	m := &r.Remedies[k]
	if own || r.Cause != forecast.Group {
		*m = forecast.Remedy{Remedy: finding.Remedy{Action: finding.LeaveDead, HasSteps: hasSteps}, Start: forecast.Estimate{Never: forecast.Dead}}
	} else {
		m.Action = finding.Cancel // It blocks its group.
	}
}

// deferToCaller replaces the redrive of a gathered child that would be skipped because of its caller.
func (x *Explainer) deferToCaller(ctx context.Context, child *v1.Task, m *forecast.Remedy) {
	// A child with a handler of its own may not have been gathered.
	if child.GetCaller() == nil || child.GetFailureHandler() != nil {
		return
	}
	switch caller := x.taskIfVisible(ctx, child.GetNamespace(), child.GetCaller()); {
	case caller == nil:
	case caller.GetState() != v1.TaskState_TASK_STATE_DEAD:
		*m = forecast.Remedy{Remedy: finding.Remedy{Action: finding.LeaveToCaller, Task: caller.GetId()}, Start: forecast.Estimate{Never: forecast.Dead}}
	case caller.GetFailureHandler() != nil:
		m.Remedy = finding.Remedy{Action: finding.Redrive, Queue: caller.GetQueue(), Task: caller.GetId(), SkipHandled: true}
	}
}

// taskIfVisible returns a task, or nil. An error only costs a part of the advice.
func (x *Explainer) taskIfVisible(ctx context.Context, namespace string, ref *v1.TaskRef) *v1.Task {
	if !access.Viewer(ctx).May(access.Read, namespace, ref.GetQueue()) {
		return nil
	}
	got, _ := x.queues.GetTask(ctx, &v1.GetTaskRequest{Namespace: namespace, Queue: ref.GetQueue(), Id: ref.GetId(), Key: ref.GetKey()})
	return got.GetTask()
}
