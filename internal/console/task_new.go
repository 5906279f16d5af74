package console

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// payloadInputs returns the fields for a payload. What a text field would change is put in as Base64.
func payloadInputs(payload []byte) []input {
	text, format := string(payload), "text"
	switch {
	case !utf8.Valid(payload) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) && r != '\n' && r != '\t' }):
		text, format = base64.StdEncoding.EncodeToString(payload), "base64"
	case json.Valid(payload):
		format = "json"
	}
	return []input{
		{Name: "payload", Label: "Payload", Value: text, Lines: 6},
		{Name: "format", Label: "The payload is", Value: format, Options: []fact{{"text", "Text"}, {"json", "JSON"}, {"base64", "Bytes, in Base64"}}},
	}
}

// typedTask returns the task that a form describes.
func (r *request) typedTask() (*v1.TaskSpec, error) {
	// Browsers send every line break with a carriage return.
	text := strings.ReplaceAll(r.Form.Get("payload"), "\r\n", "\n")
	t := &v1.TaskSpec{Kind: r.typed("kind"), Payload: []byte(text), Key: r.typed("key"), FairnessKey: r.typed("fairness-key"), Priority: r.typedPriority()}
	var err error
	switch r.Form.Get("format") {
	case "json":
		t.PayloadFormat = v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()
	case "base64":
		if t.Payload, err = base64.StdEncoding.DecodeString(strings.TrimSpace(text)); err != nil {
			return nil, invalid("the payload is not Base64: %v", err)
		}
	default:
		t.PayloadFormat = v1.PayloadFormat_PAYLOAD_FORMAT_TEXT.Enum()
	}
	t.Headers = map[string]string{}
	for line := range strings.Lines(r.typed("headers")) {
		if name, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), "="); ok {
			t.Headers[name] = value
		} else if name != "" {
			return nil, invalid("the header %.40q has no value; write name=value", name)
		}
	}
	t.Delay, err = r.typedDuration("delay")
	return t, err
}

func askNewTask(r *request) (*entry, error) {
	if err := r.need("add"); err != nil {
		return nil, err
	}
	queue, like := r.Query.Get("queue"), &v1.Task{}
	e := &entry{question: question{Title: "Add a task", Button: "Add the task", Back: r.URL("tasks", "queue", queue),
		Text: "A worker of the queue gets it like any other task."}}
	if id := r.Query.Get("clone"); id != "" && !r.posted() {
		var err error
		if like, err = r.namedTask(id); err != nil {
			return nil, err
		}
		e.Text, e.Back = "This is a copy with an ID of its own, and without the dependencies, the unique value and the limits of the original.", r.TaskURL(queue, id)
	}
	var headers []string
	for _, name := range slices.Sorted(maps.Keys(like.GetHeaders())) {
		// A line break in a value would make a header of what follows it.
		if line := name + "=" + like.GetHeaders()[name]; strings.ContainsAny(line, "\r\n") {
			e.Text += " The header " + name + " is left out, because it has several lines."
		} else {
			headers = append(headers, line)
		}
	}
	// With its ID in the form, a task is added once however often the form is sent.
	e.Hidden = url.Values{"id": {cmp.Or(r.Form.Get("id"), uuid.Must(uuid.NewV7()).String())}}
	e.Inputs = slices.Concat([]input{
		{Name: "queue", Label: "Queue", Value: queue, Required: true},
		{Name: "kind", Label: "Kind", Value: like.GetKind(), Hint: "Selects the worker’s handler, such as email.send", Required: true},
	}, payloadInputs(like.GetPayload()), []input{
		priorityInput(cmp.Or(like.GetPriority(), 3)),
		{Name: "headers", Label: "Headers", Value: strings.Join(headers, "\n"), Hint: "One name=value in a line", Lines: 3},
		{Name: "key", Label: "Key", Value: like.GetKey(), Hint: "For limits and order per customer"},
		{Name: "fairness-key", Label: "Fairness key", Value: like.GetFairnessKey(), Hint: "Tasks with different ones take turns"},
		{Name: "delay", Label: "Delay", Hint: "Such as 90s or 2h. Empty: none"},
	})
	return e, nil
}

func addTask(r *request, e *entry) (*view, error) {
	t, err := r.typedTask()
	if err != nil {
		return nil, err
	}
	queue := r.typed("queue")
	t.Id = e.Hidden.Get("id")
	resp, err := r.tasks.AddTasks(r.ctx, &v1.AddTasksRequest{Namespace: r.Namespace, Queue: queue, Tasks: []*v1.TaskSpec{t}})
	if err != nil && reason.From(err).Code() == codes.NotFound {
		return nil, invalid("%s", reason.From(err).Message())
	} else if err != nil {
		return nil, err
	}
	result := resp.GetResults()[0]
	if err := reason.FromItem(result.GetError()); err != nil {
		return nil, err
	}
	next := r.TaskURL(queue, t.Id)
	if !r.May("read", queue) {
		next = r.URL("add", "queue", queue)
	}
	if result.GetAlreadyAdded() {
		return r.done(next, "This form has added its task before, so nothing was added now."), nil
	}
	return r.done(next, "Added the task to %s.", queue), nil
}
