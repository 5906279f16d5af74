package push

import (
	"encoding/json"
	"mime"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/internal/net/circuit"
)

// outcomeHeader is not retry.SignalKey, which clients set by themselves and proxies pass on from other services.
const outcomeHeader = "Switchyard-Outcome"

// The range of a pause. Without the lower end, "Retry-After: 0" would make the worker spin.
const (
	MinWait = time.Second
	maxWait = time.Hour
)

// Answer is what came of a request.
type Answer struct {
	// Sent is false if no part of the request can have arrived.
	Sent bool
	// Err says why there is no answer, or only a part of one.
	Err    error
	Status int
	Header http.Header
	// Took is the time until the status came.
	Took time.Duration
	// Body is decompressed. Cut says that it is only the beginning.
	Body []byte
	Cut  bool
	// RetryAfter is nil without a valid header of that name.
	RetryAfter *time.Duration
	// BadBody says why a 2xx lacks the body that Config.CheckBody requires.
	BadBody error
	// Deferred is how long the task is to wait if no URL has taken it.
	Deferred time.Duration
	// Deadline is the end of the request's time limit. TimedOut says that it has passed without a status.
	Deadline time.Time
	TimedOut bool

	interrupted bool   // the worker has hung up before the deadline
	token       string // of this request, which may have been replaced since
}

// Verdict is what an answer means for its task.
type Verdict int

// Only the first four count as an attempt.
const (
	Completed Verdict = iota
	Failed
	Dead
	Unknown     // it has failed, but the application may still be working
	Unavailable // the task waits
	Throttled   // its whole queue waits
)

// Judge returns the verdict, and how long to wait if it asks for that.
func Judge(a Answer) (Verdict, time.Duration) {
	switch {
	case !a.Sent:
		return Unavailable, a.Deferred
	case strings.EqualFold(a.Header.Get(outcomeHeader), "dead"):
		return Dead, 0
	case a.RetryAfter != nil && a.Status == http.StatusTooManyRequests:
		return Throttled, min(max(*a.RetryAfter, MinWait), maxWait)
	case a.RetryAfter != nil && a.Status == http.StatusServiceUnavailable:
		// This is about one server. Others may still take the queue's tasks.
		return Unavailable, min(max(*a.RetryAfter, MinWait), maxWait)
	case a.BadBody == nil && a.Status/100 == 2:
		return Completed, 0
	case a.Status == 0, proxyGaveUp(a):
		return Unknown, 0
	}
	return Failed, 0
}

// slowGatewayError is the time after which a 502 or 503 may be a proxy's timeout. One that comes sooner means that the
// application is down or has crashed, so no work goes on.
const slowGatewayError = 2 * time.Second

// proxyGaveUp reports whether a proxy may have stopped waiting for the application.
func proxyGaveUp(a Answer) bool {
	switch a.Status {
	case http.StatusGatewayTimeout, 524, 598, 599: // 524 is Cloudflare's.
		return true
	case http.StatusBadGateway, http.StatusServiceUnavailable: // Apache and Azure Functions time out with 502, and Heroku with 503.
		return a.Took >= slowGatewayError
	}
	return false
}

// minConclusiveTimeout is the shortest time limit that a working application can be expected to meet.
const minConclusiveTimeout = time.Second

// outcomeOf returns what an answer says about its URL.
func outcomeOf(a Answer, timeLimit time.Duration) circuit.Outcome {
	verdict, _ := Judge(a)
	switch {
	case a.interrupted, verdict == Throttled:
		return circuit.Inconclusive
	case !a.Sent:
		return circuit.Unreachable
	case verdict == Completed, verdict == Dead:
		return circuit.Succeeded
	case verdict == Unavailable:
		return circuit.Declined
	case a.TimedOut && timeLimit < minConclusiveTimeout:
		return circuit.Inconclusive
	case a.Status == http.StatusBadGateway, a.Status == http.StatusServiceUnavailable:
		return circuit.GatewayError
	case verdict == Unknown, a.Status/100 == 3:
		return circuit.RouteError
	}
	switch a.Status {
	case 520, 521, 522, 523, 525, 526, 530: // The numbers are Cloudflare's.
		return circuit.GatewayError
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusTooManyRequests:
		return circuit.RouteError
	}
	return circuit.HandlerError
}

// Format returns "json", "text" or "bytes". The body is always valid in that format.
func (a Answer) Format() string {
	media, _, _ := mime.ParseMediaType(a.Header.Get("Content-Type"))
	switch {
	case media == "application/octet-stream" || !utf8.Valid(a.Body):
		return "bytes"
	case (media == "application/json" || strings.HasSuffix(media, "+json")) && json.Valid(a.Body):
		return "json"
	}
	return "text"
}
