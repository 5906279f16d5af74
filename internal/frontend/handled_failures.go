package frontend

import (
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// requireHandled refuses an option of feature.HandledFailures that is used too early.
func (f *Frontend) requireHandled(used bool) error {
	if !used {
		return nil
	}
	return f.require(feature.HandledFailures)
}

// checkSparing checks skip_handled and keep_started.
func (f *Frontend) checkSparing(req *v1.UpdateTasksRequest) error {
	switch a := req.Action; {
	case req.GetSkipHandled() && a != v1.TaskAction_TASK_ACTION_REDRIVE && a != v1.TaskAction_TASK_ACTION_MOVE:
		return invalid(reason.InvalidRequest, "skip_handled", "skip_handled is only for redriving and moving tasks")
	case req.GetKeepStarted() && a != v1.TaskAction_TASK_ACTION_DROP && a != v1.TaskAction_TASK_ACTION_CANCEL:
		return invalid(reason.InvalidRequest, "keep_started", "keep_started is only for dropping and cancelling tasks")
	}
	return f.requireHandled(req.SkipHandled != nil || req.KeepStarted != nil)
}
