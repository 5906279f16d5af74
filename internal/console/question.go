package console

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	parse "github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// question is asked before a change. All its texts are plain.
type question struct {
	// Title names the change: "Purge invoices?".
	Title string
	// Text says what will happen to how many, and what cannot be undone.
	Text  string
	Facts []fact
	// Choices are checkboxes, which arrive in the request's Form.
	Choices []fact
	// Type is what the user must type to go on, if anything.
	Type string
	// Button repeats the change and the count: "Redrive 29,870". Grave marks it as one that destroys something.
	Button string
	Grave  bool
	// Wider is a second button, for a change to more tasks. Unlike a choice, it has its own count, so no button shows a wrong one.
	Wider *fact
	// Seen is the state of what the question is about. It arrives as "seen" in the request's Form.
	Seen string
	// Destroys has the numbers of tasks that the change would remove. If one has grown much by the time of the answer, the
	// question is asked again.
	Destroys []tally
	// Back is the address to return to.
	Back string
	// Again tells somebody who sends the form twice what it did the first time, if the change leaves no notice.
	Again string
	// ID is a UUID that is made with the form. Calls that take one can be repeated after an error with an unknown outcome.
	ID string
}

func newFormID() string { return uuid.Must(uuid.NewV7()).String() }

// pose completes a question, and returns its page. data is the question or the entry that has it.
func (r *request) pose(template string, q *question, data any) *view {
	q.ID = cmp.Or(r.Form.Get("id"), newFormID())
	// Namespaces often have queues of the same name.
	if r.inNamespace() {
		q.Facts = slices.Insert(q.Facts, 0, fact{"Namespace", r.Namespace})
	}
	v := page(template, q.Title, data)
	v.still = true
	return v
}

// outgrown reports whether a change would now remove over a tenth more tasks than its form has shown. Without that margin,
// a queue that is in use could never be purged.
func (q *question) outgrown(shown []string) bool {
	for i, now := range q.Destroys[:min(len(q.Destroys), len(shown))] {
		// The form has no number where it has said "or more".
		if n, err := strconv.ParseInt(shown[i], 10, 64); err == nil && now.N-n > n/10 {
			return true
		}
	}
	return false
}

// fact is a line of a question. For a choice or a button, Name is that of the field and Value its label.
type fact struct{ Name, Value string }

// confirmed returns the route of a change. A get shows the question, whose form posts to the same address, so both ask
// and do find what they are about in the request's Query. A form makes its change only once.
func confirmed(tab string, ask func(*request) (*question, error), do handler) route {
	get := func(r *request) (*view, error) {
		q, err := ask(r)
		if err != nil {
			return nil, err
		}
		return r.pose("question", q, q), nil
	}
	again := func(r *request) (*view, *question, error) {
		asked, err := get(r)
		if err != nil {
			return nil, nil, err
		}
		return asked, asked.Data.(*question), nil
	}
	return route{tab: tab, get: get, post: &change{again, func(r *request, _ *view) (*view, error) { return do(r) }}}
}

// pressed returns the route of a change that a button on another page makes without a question.
func pressed(tab string, do handler) route {
	return route{tab: tab, post: &change{
		ask: func(*request) (*view, *question, error) { return nil, &question{}, nil },
		do:  func(r *request, _ *view) (*view, error) { return do(r) },
	}}
}

// need refuses a caller who lacks a right on a queue, before it fills in a form in vain. Like the refusal of a call, that
// is in the audit log.
func (r *request) need(right string, queue ...string) error {
	if r.May(right, queue...) {
		return nil
	}
	meta := map[string]string{"right": right}
	if len(queue) > 0 {
		meta["queue"] = queue[0]
	}
	err := reason.New(codes.PermissionDenied, reason.AccessDenied, meta,
		"the %s %q does not have the right %q here", r.Who.Credential, r.Who.Name, right)
	r.auditRefusal(meta["queue"], err)
	return err
}

// auditRefusal records that the console itself has refused a request. Without a queue, it names the one that the request does.
func (r *request) auditRefusal(queue string, err error) {
	var about proto.Message
	if r.inNamespace() {
		if r.Path == "queue/new" {
			queue = r.typed("name")
		}
		about = &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: cmp.Or(queue, r.typed("queue"), r.Query.Get("queue"))}
	}
	r.console.opts.Node.Audit(r.ctx, r.Who, r.http.Method+" "+Root+r.Path, about, err)
}

// inNamespace reports whether the route is about something in a namespace. Only keys and the cluster are outside of them.
func (r *request) inNamespace() bool { return r.route.tab != "access" && r.route.tab != "cluster" }

// entry is a question that has fields to fill in.
type entry struct {
	question
	Inputs []input
	// Hidden has what was decided when the question was asked, such as the tasks that it is about.
	Hidden url.Values
	// Instead leads to another change of the same thing. It may be nil.
	Instead *link
}

// input is a field of an entry. It is a line of text, unless it has Lines, Options or Boxes.
type input struct {
	Name, Label, Value, Hint string
	Required, Wide           bool
	Lines                    int
	// The Name of an option or a box is what the form sends, and its Value the label.
	Options, Boxes []fact
}

// shown returns the text that the field has in a browser.
func (in input) shown() string {
	if in.Lines == 0 {
		return show.Plain(in.Value)
	}
	return in.Value
}

// entered is like confirmed for an entry. do gets the entry that was asked.
func entered(tab string, ask func(*request) (*entry, error), do func(*request, *entry) (*view, error)) route {
	get := func(r *request) (*view, error) {
		e, err := ask(r)
		if err != nil {
			return nil, err
		}
		// A line may be filled in from the address, which anybody can have written.
		for i, in := range e.Inputs {
			e.Inputs[i].Value = in.shown()
		}
		return r.pose("entry", &e.question, e), nil
	}
	again := func(r *request) (*view, *question, error) {
		asked, err := get(r)
		if err != nil {
			return nil, nil, err
		}
		// If the form comes back, it has what the user has typed. Escapes would become a part of it.
		e := asked.Data.(*entry)
		for i, in := range e.Inputs {
			e.Inputs[i].Value = r.Form.Get(in.Name)
		}
		return asked, &e.question, nil
	}
	return route{tab: tab, get: get, post: &change{again, func(r *request, asked *view) (*view, error) { return do(r, asked.Data.(*entry)) }}}
}

// typed returns a field of the form without the spaces around it.
func (r *request) typed(name string) string { return strings.TrimSpace(r.Form.Get(name)) }

// typedDuration returns a field as a duration, or nil if it is empty.
func (r *request) typedDuration(name string) (*durationpb.Duration, error) {
	if r.typed(name) == "" {
		return nil, nil
	}
	d, err := parse.Duration(r.typed(name))
	if err != nil {
		return nil, invalid("the value %v", err)
	}
	if d < 0 {
		return nil, invalid("the duration %.40q is negative", r.typed(name))
	}
	return durationpb.New(d), nil
}

// typedPriority returns the field of priorityInput, or 0 for the default.
func (r *request) typedPriority() int32 {
	n, _ := parse.Int[int32](r.Form.Get("priority"))
	return n
}

func priorityInput(priority int32) input {
	return input{Name: "priority", Label: "Priority", Value: strconv.Itoa(int(priority)),
		Options: []fact{{"1", "1, first"}, {"2", "2"}, {"3", "3, the default"}, {"4", "4"}, {"5", "5, last"}}}
}

// seldom lets the refreshes of an open page repeat an expensive call only every few seconds.
func (r *request) seldom() maxAge {
	if r.live {
		return maxAge{age: max(5*time.Second, 3*r.console.streams.pause())}
	}
	return maxAge{}
}
