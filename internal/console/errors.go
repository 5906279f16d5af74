package console

import (
	"fmt"
	"net/http"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// failure is the data of the page that explains an error.
type failure struct {
	Heading, Message, Reason string
	// Right is the one that the caller lacks, if that is why, and Queue where, if that is known.
	Right, Queue string
	// Simple says that Message adds nothing to these two.
	Simple bool
	// Unchanged says that a change has certainly not been made, and Unsure that it may have been.
	Unchanged, Unsure bool
	// Outage says that something is unreachable, and Store may say why.
	Outage bool
	Store  *v1.DescribeStoreResponse
}

// deeds describes each route with a phrase that a queue name can follow.
var deeds = map[string]string{
	"queue": "see", "tasks": "see the tasks of", "task": "see the tasks of", "dead": "see the tasks of",
	"queue/new": "create", "queue/settings": "change", "queue/pause": "pause", "queue/resume": "resume",
	"queue/purge": "purge", "queue/delete": "delete", "add": "add tasks to",
	"task/run": "run tasks of", "task/redrive": "redrive tasks of", "task/cancel": "cancel tasks of",
	"task/step": "see the tasks of", "task/signal": "signal tasks of", "task/redrive-from": "redrive tasks of",
}

// Request returns what somebody who was refused can send to an administrator.
func (f *failure) Request(user, namespace string) string {
	text := fmt.Sprintf("Please give %s the right %s in Switchyard", user, f.Right)
	if f.Queue != "" {
		text += fmt.Sprintf(", on the queue %s of the namespace %s", f.Queue, namespace)
	}
	return text + "."
}

// explain returns the page for an error.
func (r *request) explain(err error) *view {
	e := reason.From(err)
	if e.Code() == codes.Unauthenticated {
		return r.toLogin()
	}
	f := &failure{Message: inWords(e.Message(), e.Meta()["field"]), Reason: e.Reason(), Right: e.Meta()["right"], Queue: e.Meta()["queue"]}
	v := page("error", "", f)
	v.still = true
	switch e.Code() {
	case codes.PermissionDenied:
		f.Heading, v.status = "You do not have access to this", http.StatusForbidden
		// If a field of the request needs the right, only the message explains why.
		f.Simple = f.Right != "" && f.Queue != "" && e.Meta()["field"] == ""
		if deed := deeds[r.Path]; deed != "" && f.Simple {
			f.Heading = "You may not " + deed + " " + f.Queue
		} else if r.route.post != nil {
			f.Heading = "You may not make this change"
		}
	case codes.NotFound, codes.Unimplemented:
		f.Heading, v.status = "Not found", http.StatusNotFound
	case codes.InvalidArgument, codes.OutOfRange:
		f.Heading, v.status = "The request is not valid", http.StatusBadRequest
	case codes.FailedPrecondition, codes.AlreadyExists, codes.Aborted:
		f.Heading, v.status = "This is not possible right now", http.StatusConflict
	case codes.ResourceExhausted:
		f.Heading, v.status = "Limit reached", http.StatusTooManyRequests
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		// The page comes back by itself when the server does.
		f.Heading, v.status, v.still = "Temporarily unavailable", http.StatusServiceUnavailable, false
		if f.Outage = true; r.May("operate") && !r.live {
			f.Store = r.store()
		}
	default:
		f.Heading, v.status = "Something went wrong", http.StatusInternalServerError
	}
	// Some changes are made in steps, so only a refusal is known to have come before the first.
	refused := v.status == http.StatusForbidden || v.status == http.StatusBadRequest
	f.Unchanged = r.posted() && (refused || r.route.post != nil && !r.changing.Load() && !r.repeated)
	f.Unsure = (r.changing.Load() || r.repeated) && v.status >= 500
	v.Title = f.Heading
	return v
}

// rejected returns the view of a form again with what is wrong, if the user can correct that, and otherwise the error.
func rejected(form *view, err error) (*view, error) {
	if form == nil {
		return nil, err
	}
	switch e := reason.From(err); e.Code() {
	case codes.InvalidArgument, codes.AlreadyExists, codes.FailedPrecondition, codes.OutOfRange:
		form.Problem, form.status, form.still = inWords(e.Message(), e.Meta()["field"]), http.StatusUnprocessableEntity, true
		return form, nil
	}
	return nil, err
}

// inWords replaces the API's name of a field in a message about it, since no form shows that name.
func inWords(message, field string) string {
	name := field[strings.LastIndex(field, ".")+1:]
	words := strings.ReplaceAll(name, "_", " ")
	if name == "to_queue" {
		words = "the destination"
	}
	if strings.Contains(message, field) {
		name = field
	}
	return strings.Replace(message, name, words, 1)
}

// conflict returns the error for a form that would overwrite what somebody else has changed. Each of now says what a field has become.
func conflict(now []string) error {
	return invalid("nothing was changed, because someone else changed the same settings after you opened this form: %s. "+
		"Submit the form again to overwrite their changes", strings.Join(now, "; "))
}
