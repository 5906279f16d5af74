package console

import (
	"cmp"
	"encoding/base64"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	parse "github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// payloadForm is a way to type a payload of some format.
type payloadForm struct {
	key, label string
	format     v1.PayloadFormat
	// marked stands for json_bytes: JSON that HTTP workers also find in "payload".
	marked, base64 bool
}

// payloadForms has each format in both ways, so that any payload comes back from a form as it went in.
var payloadForms = []payloadForm{
	{key: "text", label: "Text", format: v1.PayloadFormat_PAYLOAD_FORMAT_TEXT},
	{key: "json", label: "JSON", format: v1.PayloadFormat_PAYLOAD_FORMAT_JSON},
	{key: "json-bytes", label: "JSON, also delivered as bytes", marked: true},
	{key: "bytes", label: "Bytes, as typed"},
	{key: "base64", label: "Bytes, in Base64", base64: true},
	{key: "text-base64", label: "Text, in Base64", format: v1.PayloadFormat_PAYLOAD_FORMAT_TEXT, base64: true},
	{key: "json-base64", label: "JSON, in Base64", format: v1.PayloadFormat_PAYLOAD_FORMAT_JSON, base64: true},
	{key: "json-bytes-base64", label: "JSON, also delivered as bytes, in Base64", marked: true, base64: true},
}

// payloadInputs returns the fields for a payload. What a text field would hide or change is put in as Base64.
func payloadInputs(payload []byte, format v1.PayloadFormat, marked bool) []input {
	if marked {
		format = v1.PayloadFormat_PAYLOAD_FORMAT_UNSPECIFIED // Readers are told that it is JSON, but it was added without a format.
	}
	text := string(payload)
	encoded := !utf8.Valid(payload) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) && r != '\n' && r != '\t' })
	if encoded {
		text = base64.StdEncoding.EncodeToString(payload)
	}
	choice := input{Name: "format", Label: "The payload is"}
	for _, f := range payloadForms {
		if choice.Options = append(choice.Options, fact{f.key, f.label}); f.format == format && f.marked == marked && f.base64 == encoded {
			choice.Value = f.key
		}
	}
	label := "Payload"
	if encoding := envelope.Label(payload); encoding != "" {
		label += " (" + encoding + "; keep it as it is)"
	}
	return []input{{Name: "payload", Label: label, Value: text, Lines: 6}, choice}
}

// typedTask returns the task that a form describes.
func (r *request) typedTask() (*v1.TaskSpec, error) {
	// Browsers send every line break with a carriage return.
	text := strings.ReplaceAll(r.Form.Get("payload"), "\r\n", "\n")
	t := &v1.TaskSpec{Kind: cmp.Or(r.typed("kind"), "default"), Payload: []byte(text), Key: r.typed("key"), FairnessKey: r.typed("fairness-key"), Priority: r.typedPriority()}
	var err error
	form := payloadForms[max(0, slices.IndexFunc(payloadForms, func(f payloadForm) bool { return f.key == r.Form.Get("format") }))]
	if form.format != v1.PayloadFormat_PAYLOAD_FORMAT_UNSPECIFIED {
		t.PayloadFormat = form.format.Enum()
	}
	if form.base64 {
		if t.Payload, err = base64.StdEncoding.DecodeString(strings.TrimSpace(text)); err != nil {
			return nil, invalid("the payload is not Base64: %v", err)
		}
	}
	if form.marked {
		if err := parse.CheckJSON(t.Payload); err != nil {
			return nil, invalid("the payload is not JSON: %v", err)
		}
	}
	// The server drops the mark from bytes that are not JSON. A copy stays as its original is.
	t.JsonBytes = form.marked || t.PayloadFormat == nil && !r.Query.Has("clone")
	if typed := r.typed("fairness-weight"); typed != "" {
		weight, err := parse.Number(typed)
		if err != nil {
			return nil, invalid("the fairness weight %v", err)
		}
		if weight <= 0 {
			return nil, invalid("the fairness weight %.40q is not a number above 0", typed)
		}
		t.FairnessWeight = float32(weight)
	}
	if t.Cost, err = r.typedCost(); err != nil {
		return nil, err
	}
	t.Headers = map[string]string{}
	for line := range strings.Lines(r.Form.Get("headers")) {
		if name, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), "="); ok {
			t.Headers[strings.TrimSpace(name)] = value
		} else if strings.TrimSpace(name) != "" {
			return nil, invalid("the header %.40q has no value; write name=value", name)
		}
	}
	var errs [4]error
	t.Delay, errs[0] = r.typedDuration("delay")
	t.Timeout, errs[1] = r.typedDuration("timeout")
	t.KeepResult, errs[2] = r.typedDuration("keep-result")
	t.KeepCompleted, errs[3] = r.typedDuration("keep-completed")
	return t, cmp.Or(errs[:]...)
}

// fitsField reports whether a text is visible in a field, and comes back from it as it is.
func fitsField(text string) bool { return text == show.Plain(text) && text == strings.TrimSpace(text) }

func askNewTask(r *request) (*entry, error) {
	if err := r.need("add"); err != nil {
		return nil, err
	}
	queue, like := r.Query.Get("queue"), &v1.Task{PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_TEXT.Enum()}
	e := &entry{question: question{Title: "Add a task", Button: "Add the task", Back: r.URL("tasks", "queue", queue),
		Text: "It is delivered like any other task."}}
	if id := r.Query.Get("clone"); id != "" && !r.posted() {
		// Without this right, the copy would have no payload and no headers.
		err := r.need("payloads", queue)
		if err != nil {
			return nil, err
		}
		if like, err = r.namedTask(id); err != nil {
			return nil, err
		}
		if !whole(like) {
			return nil, invalid("the task has ended and is not kept, so it cannot be copied")
		}
		e.Back = r.TaskURL(queue, id)
		e.Text = "This is a copy with an ID of its own, and without the start time, the dependencies, the unique value, the retry settings, " +
			"the lease time, the failure handler and the expiry of the original."
		if like.GetChildrenInherit() {
			e.Text += " Its children inherit nothing from it."
		}
	}
	var headers []string
	for _, name := range slices.Sorted(maps.Keys(like.GetHeaders())) {
		if value := like.GetHeaders()[name]; fitsField(name) && !strings.Contains(name, "=") && value == show.Plain(value) {
			headers = append(headers, name+"="+value)
		} else {
			e.Text += " The header “" + name + "” is left out, because this form cannot hold it as it is."
		}
	}
	copied := func(what, text string) string {
		if fitsField(text) {
			return text
		}
		e.Text += " The " + what + " “" + text + "” is left out, because this form cannot hold it as it is."
		return ""
	}
	var weight string
	if w := like.GetFairnessWeight(); w != 0 {
		weight = strconv.FormatFloat(float64(w), 'g', -1, 32)
	}
	e.Inputs = slices.Concat([]input{
		{Name: "queue", Label: "Queue", Value: queue, Required: true},
		{Name: "kind", Label: "Kind", Value: copied("kind", like.GetKind()), Hint: "Selects the worker’s handler, such as email.send. Default: default"},
	}, payloadInputs(like.GetPayload(), like.GetPayloadFormat(), like.GetJsonBytes()), []input{
		priorityInput(cmp.Or(like.GetPriority(), 3)),
		{Name: "headers", Label: "Headers", Value: strings.Join(headers, "\n"), Hint: "One name=value per line", Lines: 3},
		{Name: "key", Label: "Key", Value: copied("key", like.GetKey()), Hint: "For limits and order per customer"},
		{Name: "fairness-key", Label: "Fairness key", Value: copied("fairness key", like.GetFairnessKey()), Hint: "Tasks with different keys take turns"},
		{Name: "fairness-weight", Label: "Fairness weight", Value: weight, Hint: "The share of its fairness key. Default: 1"},
		{Name: "cost", Label: "Cost", Value: costField(like.GetCost()), Hint: "For the queue’s limit, such as tokens=800. Default: 1 of each rate"},
		{Name: "delay", Label: "Delay", Hint: "Such as 90s or 2h. Default: none"},
		{Name: "timeout", Label: "Timeout", Value: durationField(like.GetTimeout()), Hint: "Limits each attempt. Default: the queue’s"},
		{Name: "keep-result", Label: "Keep the result for", Value: durationField(like.GetKeepResult()), Hint: "Default: the queue’s, usually as long as the task and at least 1h"},
		{Name: "keep-completed", Label: "Keep the completed task for", Value: durationField(like.GetKeepCompleted()), Hint: "0s keeps nothing. Default: the queue’s"},
	})
	return e, nil
}

func addTask(r *request, e *entry) (*view, error) {
	t, err := r.typedTask()
	if err != nil {
		return nil, err
	}
	queue := r.typed("queue")
	t.Id = e.ID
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
	if result.GetAlreadyAdded() {
		e.ID = newFormID()
		return nil, invalid("this form has already added a task, so nothing was added; submit it again to add another one")
	}
	next := r.TaskURL(queue, t.Id)
	if !r.May("read", queue) {
		next = r.URL("add", "queue", queue)
	}
	if warning := result.GetWarning(); warning != "" {
		return r.done(next, "Added the task to %s. Warning: %s.", queue, warning), nil
	}
	return r.done(next, "Added the task to %s.", queue), nil
}
