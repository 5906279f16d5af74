package console

import (
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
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
	// Back is the address to return to.
	Back string
}

// fact is a line of a question. For a choice, Name is that of the field and Value its label.
type fact struct{ Name, Value string }

// confirmed returns the route of a change. A get shows the question, whose form posts to the same address, so both ask
// and do find what they are about in the request's Query.
func confirmed(tab string, ask func(*request) (*question, error), do handler) route {
	get := func(r *request) (*view, error) {
		q, err := ask(r)
		if err != nil {
			return nil, err
		}
		v := page("question", q.Title, q)
		v.still = true
		return v, nil
	}
	post := func(r *request) (*view, error) {
		asked, err := get(r)
		if err != nil {
			return nil, err
		}
		if name := asked.Data.(*question).Type; name != "" && strings.TrimSpace(r.Form.Get("confirm")) != name {
			return rejected(asked, invalid("nothing was changed, because that is not the name"))
		}
		v, err := do(r)
		if err != nil {
			return rejected(asked, err)
		}
		return v, nil
	}
	return route{tab: tab, get: get, post: post}
}

// need refuses a caller who lacks a right on a queue, before it fills in a form in vain. Like the refusal of a call, that
// is in the audit log.
func (r *request) need(right string, queue ...string) error {
	if r.May(right, queue...) {
		return nil
	}
	err := reason.New(codes.PermissionDenied, reason.AccessDenied, map[string]string{"right": right},
		"the %s %q does not have the right %q here", r.Who.Credential, r.Who.Name, right)
	r.console.opts.Node.Audit(r.ctx, r.Who, r.http.Method+" "+Root+r.Path, err)
	return err
}
