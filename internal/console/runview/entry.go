package runview

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

const (
	// PreviewBytes limits the value and the error of an entry in a timeline.
	PreviewBytes = 300
	// namedSignals is how many signals of a wait are named.
	namedSignals = 4
)

// Entry is a step, a signal or a child. It has only a summary of its value and its error.
type Entry struct {
	Name string
	// Sort says what it is, such as "sleep". Note says what it waits for, or how that has ended.
	Sort, Note     string
	Status         Status
	Value, Failure string
	// Bytes is the size of the value, also if Value cannot show it.
	Bytes int32
	// End is the present for an entry that waits, and only that has a Deadline.
	Start, End, Deadline time.Time
	// Task is set for a child. Children are those of a gather, the failed ones first and the completed ones last.
	Task     *v1.TaskRef
	Kind     string
	Children []*Entry

	typ   v1.StepType
	state v1.StepState
}

// Status is the state of an entry as a word, with its look.
type Status struct{ Word, Class, Icon string }

func (s Status) String() string { return s.Word }

var sorts = map[v1.StepType]string{
	v1.StepType_STEP_TYPE_RUN: "step", v1.StepType_STEP_TYPE_SLEEP: "sleep", v1.StepType_STEP_TYPE_RECEIVE: "wait",
	v1.StepType_STEP_TYPE_GATHER: "gather", v1.StepType_STEP_TYPE_ADD: "add", v1.StepType_STEP_TYPE_CHILD: "child", v1.StepType_STEP_TYPE_SIGNAL: "signal",
	v1.StepType_STEP_TYPE_NEXT_MESSAGE: "wait", v1.StepType_STEP_TYPE_MESSAGE: "message", v1.StepType_STEP_TYPE_FINISH: "step",
}

// newEntry summarises a step. stopped says that its task is dead or has ended.
func newEntry(s *v1.Step, stopped bool, now time.Time) *Entry {
	d := s.GetDetails()
	e := &Entry{Name: s.GetName(), Sort: sorts[s.GetType()], Note: note(s), Status: status(s, stopped), Bytes: d.GetValueBytes(),
		Start: d.GetStartedAt().AsTime(), End: d.GetEndedAt().AsTime(), typ: s.GetType(), state: s.GetState()}
	if e.typ != v1.StepType_STEP_TYPE_GATHER {
		e.Task = s.GetTask()
		e.Kind = d.GetKind()
	}
	if e.Waiting() && !stopped {
		e.End = now
		if d.GetDeadline() != nil {
			e.Deadline = d.GetDeadline().AsTime()
		}
	}
	if e.End.Before(e.Start) {
		e.End = e.Start
	}
	if value := envelope.Text(s.GetValue().GetPayload()); len(value) <= PreviewBytes && utf8.ValidString(value) {
		e.Value = value
	}
	// The children of a gather show their own errors.
	if failure := s.GetError(); failure != nil && d.GetChildrenFailed() == 0 {
		line, _, _ := strings.Cut(errorgroup.Uncoloured(failure.GetMessage()), "\n")
		e.Failure = strings.Clone(api.CutError(errorgroup.Typed(failure.GetType(), line), PreviewBytes))
	}
	return e
}

func status(s *v1.Step, stopped bool) Status {
	typ := s.GetType()
	state := s.GetState()
	switch {
	case typ == v1.StepType_STEP_TYPE_MESSAGE:
		return Status{"Unread", "ready", "right"}
	case state == v1.StepState_STEP_STATE_ABANDONED:
		return Status{"Abandoned", "muted", "stop"}
	case !stopped && (state == v1.StepState_STEP_STATE_RETRYING || (state == v1.StepState_STEP_STATE_WAITING && typ == v1.StepType_STEP_TYPE_RUN)):
		return Status{"Retrying", "retrying", "again"}
	case state == v1.StepState_STEP_STATE_WAITING && stopped:
		return Status{"Unfinished", "muted", "stop"}
	case state == v1.StepState_STEP_STATE_WAITING:
		return Status{"Waiting", "delayed", "clock"}
	case state != v1.StepState_STEP_STATE_COMPLETED, typ == v1.StepType_STEP_TYPE_ADD && s.GetError() != nil:
		return Status{"Failed", "dead", "x"}
	case (typ == v1.StepType_STEP_TYPE_RECEIVE || typ == v1.StepType_STEP_TYPE_NEXT_MESSAGE) && s.GetSignal() == "":
		return Status{"Timed out", "retrying", "clock"}
	case typ == v1.StepType_STEP_TYPE_SIGNAL:
		return Status{"Arrived", "ready", "right"}
	case typ == v1.StepType_STEP_TYPE_ADD:
		return Status{"Added", "done", "plus"}
	}
	return Status{"Completed", "done", "check"}
}

func note(s *v1.Step) string {
	d := s.GetDetails()
	switch {
	case s.GetType() == v1.StepType_STEP_TYPE_FINISH && s.GetSignal() != "":
		return "a message “" + s.GetSignal() + "” was unread"
	case s.GetType() == v1.StepType_STEP_TYPE_FINISH && s.GetState() == v1.StepState_STEP_STATE_COMPLETED:
		return "no message was unread"
	case d.GetAddressee() != "":
		return "for the step “" + d.GetAddressee() + "”"
	case s.GetSignal() != "":
		return "received “" + s.GetSignal() + "”"
	case len(d.GetSignals()) > 0:
		return "for " + awaited(s)
	case d.GetChildrenFailed() > 0:
		return children(d.GetChildrenFailed(), d) + " failed"
	case s.GetType() == v1.StepType_STEP_TYPE_GATHER:
		return children(d.GetChildrenEnded(), d) + " completed"
	case d.GetAttempts() > 1:
		return show.Plural(int64(d.GetAttempts()), "attempt")
	}
	return ""
}

func children(n int32, of *v1.StepDetails) string {
	if of.GetChildren() == 1 {
		return fmt.Sprintf("%d of 1 child", n)
	}
	return show.Count(int64(n)) + " of " + show.Count(int64(of.GetChildren())) + " children"
}

func awaited(s *v1.Step) string {
	names := s.GetDetails().GetSignals()
	text := "the signal “"
	if s.GetType() == v1.StepType_STEP_TYPE_NEXT_MESSAGE {
		text = "a message “"
	}
	text += strings.Join(names[:min(len(names), namedSignals)], "” or “") + "”"
	if len(names) > namedSignals {
		text += fmt.Sprintf(" or %d more", len(names)-namedSignals)
	}
	return text
}

// Wait says what a task does at the step at which it is suspended: "sleeps".
func Wait(s *v1.Step) string {
	d := s.GetDetails()
	switch s.GetType() {
	case v1.StepType_STEP_TYPE_SLEEP:
		return "sleeps"
	case v1.StepType_STEP_TYPE_RUN:
		return "waits for another attempt"
	case v1.StepType_STEP_TYPE_RECEIVE, v1.StepType_STEP_TYPE_NEXT_MESSAGE:
		return "waits for " + awaited(s)
	case v1.StepType_STEP_TYPE_GATHER:
		return "waits for " + children(d.GetChildren()-d.GetChildrenEnded(), d)
	default:
		return ""
	}
}

// Key tells the entries of a journal apart. Names alone do not, since signals and children share them with steps.
func (e *Entry) Key() string {
	switch {
	case e.Child():
		return "child:" + e.Task.GetId()
	case e.Step():
		return "step:" + e.Name
	case e.typ == v1.StepType_STEP_TYPE_MESSAGE:
		return fmt.Sprint("message:", e.Start.UnixNano(), ":", e.Name)
	}
	return "signal:" + e.Name
}

// Title is the kind of a child, and the name of any other entry.
func (e *Entry) Title() string {
	if e.Child() {
		return cmp.Or(e.Kind, e.Name)
	}
	return e.Name
}

// Child reports whether the entry is a child of a gather.
func (e *Entry) Child() bool { return e.typ == v1.StepType_STEP_TYPE_CHILD }

// Step reports whether the entry is no child, signal or message, so that a redrive can begin at it.
func (e *Entry) Step() bool {
	return !e.Child() && e.typ != v1.StepType_STEP_TYPE_SIGNAL && e.typ != v1.StepType_STEP_TYPE_MESSAGE
}

// Waiting reports whether the entry has no outcome yet.
func (e *Entry) Waiting() bool { return e.state == v1.StepState_STEP_STATE_WAITING }

// Overcome reports whether Failure is that of an earlier attempt.
func (e *Entry) Overcome() bool {
	return e.state == v1.StepState_STEP_STATE_COMPLETED && e.typ != v1.StepType_STEP_TYPE_ADD
}

// Took returns how long the entry has lasted.
func (e *Entry) Took() time.Duration { return e.End.Sub(e.Start) }
