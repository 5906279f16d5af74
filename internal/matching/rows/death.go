package rows

import (
	"strconv"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// A dead letter is a task that died in another queue and was moved to that queue's dead-letter queue. It is stored like
// any waiting task, with headers that describe its death. It counts as dead until it fails in its new queue.

// Death says where and why a task died.
type Death struct {
	Queue    string // empty for a task that is dead in its current queue
	Attempts int32
	Error    string
	Cause    Cause
}

// CauseKind classifies a death. The numbers are on disk, and match v1.Death_Cause.
type CauseKind uint8

// The kinds of causes.
const (
	CauseFailed CauseKind = iota + 1
	CauseDependency
)

// Cause is why a task died. It is stored from feature.DeathCauses on; in a row, the zero value means "not recorded".
type Cause struct {
	Kind CauseKind
	// ParentQueue and ParentID name the dependency that failed, if it is known.
	ParentQueue string
	ParentID    routing.TaskID
}

// tagCause is the tag of a Cause in a dead row, in the message that moves its task, and in the body of a dead letter.
const tagCause Tag = 1

// in returns e with the cause added.
func (c Cause) in(e Extensions) Extensions {
	value := []byte{byte(c.Kind)}
	if c.ParentQueue != "" {
		value = append(append(value, c.ParentID[:]...), c.ParentQueue...)
	}
	return e.With(tagCause, value)
}

// format returns the version and the extensions of a row whose only extension is the cause.
func (c Cause) format() (version byte, _ Extensions) {
	if c.Kind == 0 {
		return FormatV1, ""
	}
	return extendedRecord, c.in("")
}

func (e Extensions) cause() (c Cause) {
	value, _ := e.Get(tagCause)
	if len(value) > 0 {
		c.Kind = CauseKind(value[0])
	}
	if queueAt := 1 + len(c.ParentID); len(value) > queueAt {
		c.ParentID, c.ParentQueue = routing.TaskID(value[1:]), string(value[queueAt:])
	}
	return c
}

// BodyWithCause returns a copy of a stored body that records why its task died. A damaged body is returned unchanged.
func BodyWithCause(body []byte, c Cause) []byte {
	var t Body
	if t.Decode(body) != nil {
		return body
	}
	t.Extensions = c.in(t.Extensions)
	return t.Append(nil)
}

func newDeath(queue string, attempts int32, text string, recorded Cause) Death {
	if recorded.Kind == 0 {
		recorded = causeFromText(attempts, text)
	}
	return Death{queue, attempts, text, recorded}
}

// DecodeDeath reads the headers that a move gives a dead task. letter reports whether they mark a dead letter. Frontends
// remove that mark from new tasks, so only then can the other headers be trusted.
func DecodeDeath(header func(name string) string, recorded Cause) (d Death, letter bool) {
	var attempts int64
	if text := header(api.HeaderAttempts); text != "" {
		attempts, _ = strconv.ParseInt(text, 10, 32)
	}
	return newDeath(header(api.HeaderOriginQueue), int32(attempts), header(api.HeaderLastError), recorded), header(api.HeaderDeadLetter) == "true"
}

// Letter returns the death that made the task a dead letter. ok is false for other tasks.
func (t *Body) Letter() (d Death, ok bool) {
	return DecodeDeath(func(name string) string {
		for _, h := range t.Headers {
			if h.Key == name {
				return h.Value
			}
		}
		return ""
	}, t.Extensions.cause())
}

// Letter is Body.Letter for a search.
func (h *Head) Letter() (d Death, ok bool) {
	return DecodeDeath(func(name string) string {
		value, _ := h.Header(name)
		return string(value)
	}, Extensions(h.extensions).cause())
}

// IsLetter reports whether the task arrived as a dead letter.
func (t *Body) IsLetter() bool {
	_, ok := t.Letter()
	return ok
}

// Death returns the death of a task that is dead or counts as dead. ok is false for other tasks.
func (f *Found) Death() (d Death, ok bool) {
	if f.State == StoredDead {
		return newDeath("", f.Attempt, f.LastError, f.Cause), true
	}
	if d, ok = f.Body.Letter(); !ok || f.Failed() {
		return Death{}, false
	}
	return d, true
}

// DeadLetter reports whether the task is a dead letter that still counts as dead.
func (f *Found) DeadLetter() bool { return !f.Failed() && f.Body.IsLetter() }

// DiedOfDependency reports whether the task's last death, here or in another queue, was caused by a dependency.
func (f *Found) DiedOfDependency() bool {
	d, ok := f.Death()
	if !ok {
		d, ok = f.Body.Letter() // Failing in the dead-letter queue does not bring its dependency back.
	}
	return ok && d.Cause.Kind == CauseDependency
}
