package circuit

import "time"

// Outcome is what a request says about its target.
type Outcome int

// The outcomes.
const (
	Succeeded    Outcome = iota
	Inconclusive         // nothing, as when the task was cancelled
	Unreachable          // no connection, which costs no attempt
	Declined             // a 503 with Retry-After, which costs none either
	GatewayError         // a proxy has no application behind it, as with 502
	RouteError           // usually the target's fault, as with 401 or 404
	HandlerError         // just as likely the task's fault, as with 500
	outcomeCount
)

// Candidate is what a breaker knows of a task.
type Candidate struct {
	ID          string
	Kind        QueueKind
	AddedAt     time.Duration
	Retry       bool // an earlier attempt has failed
	LastAttempt bool
}

// QueueKind is the kind of a task within its queue.
type QueueKind struct{ Queue, Kind string }

// Permit allows one request.
type Permit struct {
	Epoch int // of the target
	Start time.Duration
	Probe bool
}
