package history

import (
	"fmt"
	"time"
)

// RunOp is something that happens to a task with steps.
type RunOp string

// The events of a run. Name is that of a step or a signal, or one for each child.
const (
	// RunAdded is an acknowledged add, and RunEnded says that the task was seen to be completed.
	RunAdded RunOp = "added"
	RunEnded RunOp = "ended"
	// StepRan: its function has run and returned Value. At is when the handler was started.
	StepRan RunOp = "ran"
	// StepReturned: the handler has got Value for the step, so it is recorded.
	StepReturned RunOp = "returned"
	// SignalSent is an acknowledged signal, and SignalReceived one that the handler has got.
	SignalSent     RunOp = "sent"
	SignalReceived RunOp = "received"
	// ChildStarted: the handler has passed the child's step. ChildRan: a worker has got the child. Value is its ID.
	ChildStarted RunOp = "started"
	ChildRan     RunOp = "child"
)

// RunEvent is an entry in the history of tasks with steps.
type RunEvent struct {
	Op                RunOp
	Task, Name, Value string
	At                int64 // unix nanoseconds
	// Undone says that a restore may have undone it. It can then explain other events, but contradicts none.
	Undone bool
}

// The rules for runs.
const (
	RanAgain   Kind = "a recorded step ran again"
	LostSignal Kind = "signal lost"
	ChildTwice Kind = "child added twice"
	Unfinished Kind = "the run never ended"
)

// follows has, for an event, another one that must exist with the same name and value, and the rule that asks for it.
var follows = map[RunOp]struct {
	op   RunOp
	rule Kind
}{
	RunAdded: {RunEnded, Unfinished}, StepReturned: {StepRan, Invented}, SignalSent: {SignalReceived, LostSignal}, ChildStarted: {ChildRan, Lost},
}

// CheckRuns judges a finished history. Its handlers must wait for all their signals without a timeout, and nobody may redrive or
// cancel its tasks.
func CheckRuns(events []RunEvent) (violations []Violation) {
	type subject struct {
		op         RunOp
		task, name string
	}
	exists := map[RunEvent]bool{}
	first := map[subject]RunEvent{}
	for _, e := range events {
		exists[RunEvent{Op: e.Op, Task: e.Task, Name: e.Name, Value: e.Value}] = true
		if old, ok := first[subject{e.Op, e.Task, e.Name}]; !e.Undone && (!ok || e.At < old.At) {
			first[subject{e.Op, e.Task, e.Name}] = e
		}
	}
	for _, e := range events {
		report := func(rule Kind, format string, args ...any) {
			violations = append(violations, Violation{rule, e.Task, fmt.Sprintf("%q: ", e.Name) + fmt.Sprintf(format, args...)})
		}
		same, recorded := first[subject{e.Op, e.Task, e.Name}], first[subject{StepReturned, e.Task, e.Name}]
		next, ok := follows[e.Op]
		switch {
		case e.Undone:
		case ok && !exists[RunEvent{Op: next.op, Task: e.Task, Name: e.Name, Value: e.Value}]:
			report(next.rule, "there is %q with %q, but no %q", e.Op, e.Value, next.op)
		case e.Op == StepRan && recorded.Op != "" && e.At > recorded.At:
			report(RanAgain, "in a handler that started %v after it was recorded", time.Duration(e.At-recorded.At))
		case e.Op == StepReturned && e.Value != same.Value:
			report(RanAgain, "it has returned both %q and %q", same.Value, e.Value)
		case e.Op == ChildRan && e.Value != same.Value:
			report(ChildTwice, "as %s and as %s", same.Value, e.Value)
		}
	}
	return violations
}
