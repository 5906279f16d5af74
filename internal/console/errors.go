package console

import (
	"net/http"
	"strconv"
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
	// Unchanged says that a change has certainly not been made, and Unsure that it may have been.
	Unchanged, Unsure bool
	// Alerts may say why a part of the store is out of reach.
	Alerts []*v1.StoreAlert
}

// explain returns the page for an error.
func (r *request) explain(err error) *view {
	e := reason.From(err)
	if e.Code() == codes.Unauthenticated {
		return r.toLogin()
	}
	f := &failure{Message: e.Message(), Reason: e.Reason(), Right: e.Meta()["right"], Queue: e.Meta()["queue"]}
	// A change can involve several queues, and the refusal of a call names the one at fault only in its message.
	for _, queue := range []string{r.Query.Get("queue"), r.typed("queue"), r.typed("to")} {
		if f.Queue == "" && strings.Contains(f.Message, "queue "+strconv.Quote(queue)) {
			f.Queue = queue
		}
	}
	v := page("error", "", f)
	v.still = true
	switch e.Code() {
	case codes.PermissionDenied:
		f.Heading, v.status = "You may not see this", http.StatusForbidden
		if r.route.post != nil {
			f.Heading = "You may not make this change"
		}
	case codes.NotFound, codes.Unimplemented:
		f.Heading, v.status = "Not found", http.StatusNotFound
	case codes.InvalidArgument, codes.OutOfRange:
		f.Heading, v.status = "The request is not valid", http.StatusBadRequest
	case codes.FailedPrecondition, codes.AlreadyExists, codes.Aborted:
		f.Heading, v.status = "This cannot be done now", http.StatusConflict
	case codes.ResourceExhausted:
		f.Heading, v.status = "A limit is reached", http.StatusTooManyRequests
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		// The page comes back by itself when the server does.
		f.Heading, v.status, v.still = "This is out of reach", http.StatusServiceUnavailable, false
		if r.May("operate") && !r.live {
			f.Alerts = r.store().GetAlerts()
		}
	default:
		f.Heading, v.status = "Something went wrong", http.StatusInternalServerError
	}
	// Some changes are made in steps, so only a refusal is known to have come before the first.
	f.Unchanged = r.posted() && (v.status == http.StatusForbidden || v.status == http.StatusBadRequest)
	f.Unsure = r.posted() && v.status >= 500
	v.Title = f.Heading
	return v
}

// rejected returns the view of a form again with what is wrong, if the user can mend that, and else the error.
func rejected(form *view, err error) (*view, error) {
	switch e := reason.From(err); e.Code() {
	case codes.InvalidArgument, codes.AlreadyExists, codes.FailedPrecondition, codes.OutOfRange:
		form.Problem, form.status, form.still = e.Message(), http.StatusUnprocessableEntity, true
		return form, nil
	}
	return nil, err
}
