package method

import (
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
)

// Redaction removes from a response what its caller may not see. Only the frontend applies it.
type Redaction struct {
	hide func(id *access.Identity, namespace, queue string, resp any)
}

// Apply changes resp in place. namespace and queue are those of the request.
func (r *Redaction) Apply(id *access.Identity, namespace, queue string, resp any) {
	if r.hide != nil {
		r.hide(id, namespace, queue, resp)
	}
}

var (
	// None is for responses without payloads, headers or errors of tasks.
	None = &Redaction{}
	// errorsOnly is for responses that can quote errors, which need no further right, but no payloads or headers.
	errorsOnly = &Redaction{}
	// forReceiver is for responses whose purpose is to deliver a payload to the caller.
	forReceiver = &Redaction{}
)

var taskContent = &Redaction{func(id *access.Identity, namespace, queue string, resp any) {
	if id.May(access.Payloads, namespace, queue) {
		return
	}
	var tasks []*v1.Task
	switch resp := resp.(type) {
	case interface{ GetTask() *v1.Task }:
		tasks = append(tasks, resp.GetTask())
	case *v1.AwaitTasksResponse:
		for _, r := range resp.GetResults() {
			tasks = append(tasks, r.GetTask())
		}
	default:
		tasks = resp.(interface{ GetTasks() []*v1.Task }).GetTasks()
	}
	for _, t := range tasks {
		if t != nil {
			hideContent(t)
		}
	}
}}

// foundContent is taskContent for tasks of several queues.
var foundContent = &Redaction{func(id *access.Identity, namespace, _ string, resp any) {
	for _, t := range resp.(*v1.SearchTasksResponse).GetTasks() {
		if !id.May(access.Payloads, namespace, t.GetQueue()) {
			hideContent(t)
		}
	}
}}

func hideContent(t *v1.Task) {
	t.ContentWithheld = new(true)
	t.PayloadExcerpt = nil
	t.HeaderExcerpt = nil
	if slices.Contains([]string{api.PlaceHeader, api.PlacePayload, api.PlaceResult}, t.GetTextMatch().GetPlace()) {
		t.TextMatch = nil
	}
	t.Payload, t.PayloadFormat, t.JsonBytes, t.Headers, t.Result, t.Checkpoint = nil, nil, nil, nil, nil, nil
	if t.ResultState == v1.ResultState_RESULT_STATE_KEPT {
		t.ResultState = v1.ResultState_RESULT_STATE_WITHHELD
	}
	if t.ErrorParts != nil {
		t.ErrorParts.Details = nil
	}
	if s := t.Run.GetWaiting(); s != nil {
		hideStep(s)
	}
	// The origin of a dead letter is one of its headers.
	if t.GetDeath() != nil && t.GetState() != v1.TaskState_TASK_STATE_DEAD && t.GetState() != v1.TaskState_TASK_STATE_MOVED {
		t.Death.Queue = ""
	}
}

var stepValues = &Redaction{func(id *access.Identity, namespace, queue string, resp any) {
	if id.May(access.Payloads, namespace, queue) {
		return
	}
	for _, s := range resp.(*v1.ListStepsResponse).GetSteps() {
		hideStep(s)
	}
}}

func hideStep(s *v1.Step) {
	s.Value = nil
	if s.Error != nil {
		s.Error.Details = nil
	}
	if s.Details != nil {
		s.Details.ValueBytes = 0
	}
}

var scheduleTasks = &Redaction{func(id *access.Identity, _, _ string, resp any) {
	var schedules []*v1.Schedule
	if one, ok := resp.(interface{ GetSchedule() *v1.Schedule }); ok {
		schedules = append(schedules, one.GetSchedule())
	} else {
		schedules = resp.(*v1.ListSchedulesResponse).GetSchedules()
	}
	for _, s := range schedules {
		if t := s.GetSpec().GetTask(); t != nil && !id.May(access.Payloads, s.GetNamespace(), s.GetQueue()) {
			t.Payload, t.PayloadFormat, t.JsonBytes, t.Headers = nil, nil, false, nil
			t.Journal = nil
			s.ContentWithheld = new(true)
		}
	}
}}

// operationFilters hides the header values and the payload text by which operations select tasks, since they reveal the tasks' content.
var operationFilters = &Redaction{func(id *access.Identity, _, _ string, resp any) {
	var operations []*v1.Operation
	if one, ok := resp.(interface{ GetOperation() *v1.Operation }); ok {
		operations = append(operations, one.GetOperation())
	} else {
		operations = resp.(*v1.ListOperationsResponse).GetOperations()
	}
	for _, op := range operations {
		if f := op.GetRequest().GetFilter(); f != nil && !id.May(access.Payloads, op.GetNamespace(), op.GetQueue()) {
			for name := range f.Headers {
				f.Headers[name] = ""
			}
			if f.PayloadContains != "" {
				f.PayloadContains = "…"
			}
		}
	}
}}

var queueNames = &Redaction{func(id *access.Identity, namespace, _ string, resp any) {
	list := resp.(*v1.ListQueuesResponse)
	list.Queues = slices.DeleteFunc(list.Queues, func(e *v1.ListQueuesResponse_Entry) bool {
		return !id.May(access.Read, namespace, e.GetQueue().GetName())
	})
}}

var namespaceUsage = &Redaction{func(id *access.Identity, namespace, _ string, resp any) {
	// Only a grant for all queues includes the empty name.
	if !id.May(access.Read, namespace, "") {
		resp.(*v1.DescribeNamespaceResponse).Usage = nil
	}
}}
