package console

import (
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// Redrives skip handled failures and purges keep started runs, unless the user ticks one of these boxes.
var (
	includeHandled = fact{"handled", "Also run tasks whose failure was already handled. That could ship an order that was refunded."}
	includeStarted = fact{"started", "Also remove tasks that are partway through their steps"}
)

// canSpare reports whether the server has these options.
func (r *request) canSpare() (bool, error) {
	info, err := r.server.GetServerInfo(r.ctx, &v1.GetServerInfoRequest{})
	return slices.Contains(info.GetFeatures(), feature.HandledFailures), err
}

// revives reports whether the change can make dead tasks run again.
func (c taskChange) revives() bool {
	return c.action == v1.TaskAction_TASK_ACTION_REDRIVE || c.action == v1.TaskAction_TASK_ACTION_MOVE
}

// offerHandled adds the box includeHandled to the question about a change.
func (r *request) offerHandled(c taskChange, e *entry) error {
	if !c.revives() {
		return nil
	}
	can, err := r.canSpare()
	if can {
		e.Text += " Failure handlers that have not started are withdrawn. Dead tasks that a handler or a caller has dealt with are skipped."
		e.Inputs = append(e.Inputs, input{Label: "Include", Boxes: []fact{includeHandled}})
	}
	return err
}

// skipHandled returns the option skip_handled for the answer to that question.
func (r *request) skipHandled(e *entry) *bool {
	offered := slices.ContainsFunc(e.Inputs, func(in input) bool { return slices.Contains(in.Boxes, includeHandled) })
	if !offered || r.Form.Has(includeHandled.Name) {
		return nil
	}
	return new(true)
}

// purgeOutcome says what a purge has removed and kept.
func purgeOutcome(req *v1.PurgeQueueRequest, resp *v1.PurgeQueueResponse) string {
	said := "Purged " + show.Plural(resp.GetPurged(), "task") + " from " + req.GetQueue() + "."
	if kept := resp.GetKeptDeadLetters(); kept > 0 {
		said += " Kept " + show.Plural(kept, "dead letter") + "."
	}
	started := show.Plural(resp.GetStarted(), "task")
	switch {
	case resp.GetStarted() == 0:
	case req.GetKeepStarted():
		said += " Kept " + started + " of runs that have started."
	default:
		said += " That includes " + started + " of runs that had started."
	}
	return said
}

// askRedriveTask warns of what the redrive would contradict.
func askRedriveTask(r *request) (*question, error) {
	q, err := askAboutTask("Redrive", "The task becomes ready again, and its attempts are reset. Steps that it has completed do not run again.", false)(r)
	if err != nil {
		return nil, err
	}
	t, err := r.namedTask(r.Query.Get("id"))
	if t.GetFailureHandled() {
		q.Text = "A failure handler or a caller has already dealt with this failure, and a redrive does not undo that. " + q.Text
		q.Grave = true
	} else if t.GetFailureHandler() != nil {
		q.Text += " Its failure handler is withdrawn, unless it has started by then."
	}
	return q, err
}
