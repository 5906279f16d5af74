package taskquery

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// Condition is one part of a query.
type Condition struct{ Name, Value string }

// Query selects the tasks that meet all its conditions, except that several states or kinds stand for any of them.
// Its methods never change it.
type Query []Condition

// names has the conditions in the order in which they are shown.
var names = []string{
	"queue", "id", "text", "failed-with", "state", "kind", "children", "header", "payload", "step", "key", "fairness-key", "added-after", "added-before",
	"min-attempts", "max-attempts", "error", "error-group", "worker", "workers", "silent-for",
}

// NoChildren is the condition that leaves out the tasks that a step has started.
var NoChildren = Condition{"children", "hidden"}

// maxValues limits how often a condition can be repeated.
const maxValues = 100

func repeatable(name string) bool {
	return name == "state" || name == "kind" || name == "header" || name == "worker"
}

// Label returns the name of the condition for people.
func (c Condition) Label() string {
	if c.Name == "error" || c.Name == "payload" {
		return c.Name + " has"
	}
	if c.Name == "step" {
		return "at step"
	}
	return strings.ReplaceAll(c.Name, "-", " ")
}

// Parse returns the query in the parameters of a URL. It ignores all other parameters.
func Parse(values url.Values) Query {
	var q Query
	for _, name := range names {
		list := values[name]
		for _, value := range list[:min(len(list), maxValues)] {
			q = q.With(name, value)
		}
	}
	return q
}

// Values returns the query as parameters of a URL.
func (q Query) Values() url.Values {
	values := url.Values{}
	for _, c := range q {
		values.Add(c.Name, c.Value)
	}
	return values
}

// Get returns the first value of a condition, or "".
func (q Query) Get(name string) string { return q.Values().Get(name) }

// With adds a condition, in place of an earlier one that cannot be repeated. An empty value adds nothing.
func (q Query) With(name, value string) Query {
	if value == "" {
		return q
	}
	q = slices.DeleteFunc(slices.Clone(q), func(c Condition) bool {
		return c.Name == name && (c.Value == value || !repeatable(name))
	})
	q = append(q, Condition{name, value})
	slices.SortStableFunc(q, func(a, b Condition) int { return slices.Index(names, a.Name) - slices.Index(names, b.Name) })
	return q
}

// Without removes a condition.
func (q Query) Without(c Condition) Query {
	return slices.DeleteFunc(slices.Clone(q), func(other Condition) bool { return other == c })
}

var (
	uuid   = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)
	header = regexp.MustCompile(`^[\w.-]+=\S*$`)
	named  = regexp.MustCompile(`(?i)^(text|queue|state|kind|header|fairness[ -]key|key|added[ -](?:after|before)|(?:older|newer)[ -]than|m(?:in|ax)[ -]attempts|workers?|silent[ -]for|failed[ -]with|error[ -]group|error has|error|at step|payload has|payload)(?::\s*|\s+)(.+)$`)
)

// Read returns the condition that a person means by a text such as "kind email.send", "older than 2h", "dead" or
// "tenant=acme". Any other text is looked for everywhere, and then guessed is set.
func Read(text string, now time.Time) (c Condition, guessed bool) {
	text = strings.TrimSpace(text)
	if m := named.FindStringSubmatch(text); m != nil {
		name := strings.ReplaceAll(strings.TrimSuffix(strings.ToLower(m[1]), " has"), " ", "-")
		name = strings.TrimPrefix(name, "at-") // Errors begin with "step", so that alone is looked for in them.
		bound, isAge := map[string]string{"older-than": "added-before", "newer-than": "added-after"}[name]
		if !isAge {
			return Condition{name, clean(name, m[2], now)}, false
		}
		// An age becomes a time, so that the next page and a change select the same tasks as the first page.
		if age, err := input.Duration(m[2]); err == nil && age >= 0 {
			return Condition{bound, now.Add(-age).Format(time.RFC3339)}, false
		}
		return Condition{bound, clean(bound, m[2], now)}, false
	}
	switch {
	case uuid.MatchString(text):
		return Condition{"id", strings.ToLower(text)}, false
	case state(text) != 0:
		return Condition{"state", stateWord(state(text))}, false
	case strings.EqualFold(text, "no children"):
		return NoChildren, false
	case strings.EqualFold(text, "silent"):
		return Condition{"workers", "silent"}, false
	case header.MatchString(text):
		return Condition{"header", text}, false
	}
	return Condition{"text", text}, true
}

// clean gives a typed time its zone, so that a link selects the same tasks for everyone.
func clean(name, value string, now time.Time) string {
	if at, err := input.PastTime(value, now); err == nil && strings.HasPrefix(name, "added-") {
		return at.Format(time.RFC3339Nano)
	}
	return value
}

// state returns the state that a word names, or 0.
func state(word string) v1.TaskState {
	for number := range v1.TaskState_name {
		if s := v1.TaskState(number); input.Is(word, stateWord(s)) {
			return s
		}
	}
	return 0
}

func stateWord(s v1.TaskState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "TASK_STATE_"))
}

// HasText reports whether the query has a condition that only SearchTasks knows. No change can select its tasks.
func (q Query) HasText() bool { return q.Get("text") != "" || q.Get("failed-with") != "" }

// Filter returns all conditions but the queue, the ID and those of HasText as a filter. The error is a sentence for the person who typed them.
func (q Query) Filter() (*v1.TaskFilter, error) {
	f := &v1.TaskFilter{}
	for _, c := range q {
		switch c.Name {
		case "state":
			for word := range strings.SplitSeq(c.Value, ",") {
				if state(word) == 0 {
					return nil, fmt.Errorf("%q is not a state; try ready, delayed, retrying, held, leased, dead or completed", word)
				}
				f.States = append(f.States, state(word))
			}
		case "kind":
			f.Kinds = append(f.Kinds, c.Value)
		case "header":
			if f.Headers == nil {
				f.Headers = map[string]string{}
			}
			name, value, _ := strings.Cut(c.Value, "=")
			// Dropping one of the two would select more tasks than the page says.
			if _, twice := f.Headers[name]; twice {
				return nil, fmt.Errorf("the header %q has two conditions; remove one", name)
			}
			f.Headers[name] = value
		case "payload":
			f.PayloadContains = c.Value
		case "children":
			if c != NoChildren {
				return nil, fmt.Errorf(`%q says nothing about children; try "no children"`, c.Value)
			}
			f.NoChildren = new(true)
		case "step":
			f.Step = &c.Value
		case "key":
			f.Key = c.Value
		case "fairness-key":
			f.FairnessKey = c.Value
		case "added-after", "added-before":
			at, err := input.Time(c.Value, nil)
			if err != nil {
				return nil, fmt.Errorf(`%q %w; or try an age: "older than 2h"`, c.Label(), err)
			}
			if c.Name == "added-after" {
				f.AddedAfter = timestamppb.New(at)
			} else {
				f.AddedBefore = timestamppb.New(at)
			}
		case "min-attempts", "max-attempts":
			n, err := input.Int[int32](c.Value)
			if err != nil || n < 0 {
				return nil, fmt.Errorf("%q is not a number of attempts", c.Value)
			}
			if c.Name == "min-attempts" {
				f.MinAttempts = n
			} else {
				f.MaxAttempts = &n
			}
		case "error":
			f.ErrorContains = c.Value
		case "error-group":
			f.ErrorGroup = c.Value
		case "worker":
			f.Workers = append(f.Workers, c.Value)
		case "workers":
			if f.Silent = input.Is(c.Value, "silent"); !f.Silent {
				return nil, fmt.Errorf(`%q says nothing about workers; try "silent" or "worker NAME"`, c.Value)
			}
		case "silent-for":
			d, err := input.Duration(c.Value)
			if err != nil {
				return nil, fmt.Errorf("%q %w", c.Label(), err)
			}
			f.SilentFor = durationpb.New(d)
		}
	}
	return f, nil
}

// Of returns the conditions of a filter.
func Of(f *v1.TaskFilter) Query {
	var q Query
	for _, s := range f.GetStates() {
		q = q.With("state", stateWord(s))
	}
	for _, kind := range f.GetKinds() {
		q = q.With("kind", kind)
	}
	for _, worker := range f.GetWorkers() {
		q = q.With("worker", worker)
	}
	if f.GetSilent() {
		q = q.With("workers", "silent")
	}
	if f.GetNoChildren() {
		q = q.With(NoChildren.Name, NoChildren.Value)
	}
	if d := f.GetSilentFor(); d != nil {
		q = q.With("silent-for", d.AsDuration().String())
	}
	var headers []string
	for name, value := range f.GetHeaders() {
		if value != "" {
			name += "=" + value
		}
		headers = append(headers, name)
	}
	slices.Sort(headers)
	for _, h := range headers {
		q = q.With("header", h)
	}
	if at := f.GetAddedAfter(); at != nil {
		q = q.With("added-after", at.AsTime().Format(time.RFC3339Nano))
	}
	if at := f.GetAddedBefore(); at != nil {
		q = q.With("added-before", at.AsTime().Format(time.RFC3339Nano))
	}
	if n := f.GetMinAttempts(); n > 0 {
		q = q.With("min-attempts", fmt.Sprint(n))
	}
	if f != nil && f.MaxAttempts != nil {
		q = q.With("max-attempts", fmt.Sprint(*f.MaxAttempts))
	}
	q = q.With("payload", f.GetPayloadContains()).With("step", f.GetStep())
	return q.With("key", f.GetKey()).With("fairness-key", f.GetFairnessKey()).With("error", f.GetErrorContains()).With("error-group", f.GetErrorGroup())
}

// String returns the conditions as a phrase: "state dead, error has timeout".
func (q Query) String() string {
	parts := make([]string, len(q))
	for i, c := range q {
		parts[i] = c.Label() + " " + c.Value
	}
	return strings.Join(parts, ", ")
}

// Command returns the command that lists the same tasks as ListTasks. The query must name a queue.
func (q Query) Command(namespace string) string {
	return "switchyard task list " + text.ShellWord(q.Get("queue")) + q.flags(namespace)
}

// SearchCommand returns the command that lists the same tasks as SearchTasks.
func (q Query) SearchCommand(namespace string) string {
	command := "switchyard task search" + q.flags(namespace)
	if queue := q.Get("queue"); queue != "" {
		command += " --queue " + text.ShellWord(queue)
	}
	if typed := q.Get("text"); typed != "" {
		command += " -- " + text.ShellWord(typed)
	}
	return command
}

// TextAsError looks for the text only in errors, which a filter can do.
func (q Query) TextAsError() Query {
	typed := q.Get("text")
	return q.Without(Condition{"text", typed}).With("error", typed)
}

// AsFailedWith looks for the value of a condition in all errors that tasks have had, instead of where that condition does.
func (q Query) AsFailedWith(name string) Query {
	typed := q.Get(name)
	return q.Without(Condition{name, typed}).With("failed-with", typed)
}

func (q Query) flags(namespace string) (command string) {
	if namespace != "default" {
		command += " --namespace " + text.ShellWord(namespace)
	}
	for _, c := range q {
		switch c.Name {
		case "queue", "id", "text":
		case "children":
			command += " --no-children"
		case "payload":
			command += " --payload-contains " + text.ShellWord(c.Value)
		default:
			command += " --" + c.Name + " " + text.ShellWord(c.Value)
		}
	}
	return command
}
