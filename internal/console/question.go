package console

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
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
