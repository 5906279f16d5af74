package console

import (
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	parse "github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/console/runview"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// namedSteps limits the steps that the question before a redrive lists.
const namedSteps = 8

var errNoStep = reason.New(codes.NotFound, reason.StepNotFound, nil, "the task has no such step, or its steps are no longer kept")

// stepDetail is the data of the page of a step, a signal or a child.
type stepDetail struct {
	*v1.Task
	Status              taskState
	Step                *v1.Step
	Entry               *runview.Entry
	Shown, ShownDetails *shownValue
	// Table has the children of a gather.
	Table *entryTable
}

func stepPage(r *request) (*view, error) {
	t, err := r.namedTask(r.Query.Get("id"))
	if err != nil {
		return nil, err
	}
	d := &stepDetail{Task: t, Status: taskState(t.GetState())}
	find := func(maxValue int32) error {
		d.Step = nil
		_, err := r.readTimeline(t, maxValue, func(s *v1.Step, e *runview.Entry) bool {
			if e.Key() == r.Query.Get("entry") {
				d.Step, d.Entry = s, e
			}
			return d.Step == nil || len(d.Entry.Children) < int(d.Step.GetDetails().GetChildren())
		})
		if err == nil && d.Step == nil {
			return errNoStep
		}
		return err
	}
	// A large value comes only together with those before it, so its page is not refreshed.
	err = find(runview.PreviewBytes)
	large := err == nil && d.Entry.Bytes > runview.PreviewBytes
	if large {
		err = find(d.Entry.Bytes)
	}
	if err != nil {
		return nil, err
	}
	d.Shown, d.ShownDetails = r.showValue("Value", "as", d.Step.GetValue()), r.showValue("Error details", "details-as", d.Step.GetError().GetDetails())
	if len(d.Entry.Children) > 0 {
		d.Table = r.entryTable(d.Entry.Children, listedEntries)
	}
	v := page("step", d.Entry.Title(), d)
	v.still = large
	return v, nil
}

func askRedriveFromStep(r *request) (*question, error) {
	if err := r.need("manage", r.Query.Get("queue")); err != nil {
		return nil, err
	}
	t, err := r.namedTask(r.Query.Get("id"))
	if err != nil {
		return nil, err
	}
	line, err := r.readTimeline(t, 1, nil)
	if err != nil {
		return nil, err
	}
	steps := line.From(r.Query.Get("step"))
	if steps == nil {
		return nil, errNoStep
	}
	var names []string
	for _, s := range steps[:min(len(steps), namedSteps)] {
		names = append(names, s.Name)
	}
	if len(steps) > namedSteps {
		names = append(names, fmt.Sprintf("%d more", len(steps)-namedSteps))
	}
	return &question{
		Title: "Redrive from “" + steps[0].Name + "”?", Button: "Run " + show.Plural(int64(len(steps)), "step") + " again", Grave: true,
		Text: "This step and all later ones lose their values and run again, with new idempotency keys and new children. " +
			"Their unfinished children are cancelled. Signals stay, except one that this step has received. This cannot be undone.",
		Facts: append(taskFacts(t), fact{"Steps", listed(names)}), Back: r.TaskURL(t.GetQueue(), t.GetId()),
	}, nil
}

func redriveFromStep(r *request) (*view, error) {
	resp, err := r.steps.RedriveFromStep(r.ctx, &v1.RedriveFromStepRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Id: r.Query.Get("id"), Step: r.Query.Get("step")})
	if err != nil {
		return nil, err
	}
	return r.afterTask("Redrove the task. It runs " + show.Plural(int64(resp.GetDiscarded()), "step") + " again."), nil
}

func askSignal(r *request) (*entry, error) {
	if err := r.need("add", r.Query.Get("queue")); err != nil {
		return nil, err
	}
	t, err := r.namedTask(r.Query.Get("id"))
	if err != nil {
		return nil, err
	}
	e := &entry{
		question: question{Title: "Send a signal", Button: "Send the signal", Back: r.TaskURL(t.GetQueue(), t.GetId()), Facts: taskFacts(t),
			Text: "The signal is kept until the task asks for it. Each name holds one value, which cannot be changed."},
		Inputs: []input{{Name: "name", Label: "Name", Required: true, Wide: true}, {Name: "value", Label: "Value", Lines: 4, Hint: `JSON, such as true or {"by": "Ada"}. It may be empty.`}},
	}
	wait := t.GetRun().GetWaiting()
	if names := wait.GetDetails().GetSignals(); len(names) > 0 && wait.GetType() == v1.StepType_STEP_TYPE_RECEIVE {
		// With several, such as "approve" and "reject", none may be the default.
		e.Text = "The task " + runview.Wait(wait) + ". Each name holds one value, which cannot be changed."
		if len(names) == 1 && fitsField(names[0]) {
			e.Inputs[0].Value = names[0]
		}
	}
	return e, nil
}

func signalTask(r *request, _ *entry) (*view, error) {
	req := &v1.SignalTaskRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Id: r.Query.Get("id"), Name: r.typed("name")}
	if value := []byte(strings.ReplaceAll(r.typed("value"), "\r\n", "\n")); len(value) > 0 {
		if err := parse.CheckJSON(value); err != nil {
			return nil, invalid("the value is not JSON: %v", err)
		}
		req.Value = &v1.Value{Payload: value, PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}
	}
	resp, err := r.steps.SignalTask(r.ctx, req)
	switch {
	case err != nil:
		return nil, err
	case resp.GetAlreadySent():
		return r.afterTask("The task had this signal already."), nil
	case resp.GetLate():
		return r.afterTask("Sent the signal, but too late: the wait for it has timed out."), nil
	case resp.GetReceived():
		return r.afterTask("Sent the signal, which ended the task’s wait."), nil
	}
	return r.afterTask("Sent the signal. It is kept until the task asks for it."), nil
}
