package push

import (
	"encoding/json"
	"mime"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"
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
	// Body is decompressed. Cut says that it is only the beginning.
	Body []byte
	Cut  bool
	// RetryAfter is nil without a valid header of that name.
	RetryAfter *time.Duration
}

// Verdict is what an answer means for its task.
type Verdict int

// Only the first three count as an attempt.
const (
	Completed Verdict = iota
	Failed
	Dead
	Unavailable // the task waits
	Throttled   // its whole queue waits
)

// Judge returns the verdict, and how long to wait if it asks for that.
func Judge(a Answer) (Verdict, time.Duration) {
	switch {
	case !a.Sent:
		return Unavailable, MinWait
	case strings.EqualFold(a.Header.Get(outcomeHeader), "dead"):
		return Dead, 0
	case a.RetryAfter != nil && a.Status == http.StatusTooManyRequests:
		return Throttled, min(max(*a.RetryAfter, MinWait), maxWait)
	case a.RetryAfter != nil && a.Status == http.StatusServiceUnavailable:
		// This is about one server. Others may still take the queue's tasks.
		return Unavailable, min(max(*a.RetryAfter, MinWait), maxWait)
	case a.Err == nil && a.Status/100 == 2:
		return Completed, 0
	}
	return Failed, 0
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
