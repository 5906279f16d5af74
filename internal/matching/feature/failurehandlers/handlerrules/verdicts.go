package handlerrules

import (
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Verdict says whether redriving a dead task could contradict what was done about its failure. Of several, the highest counts.
type Verdict uint8

// The verdicts.
const (
	Unhandled Verdict = iota
	// Undecided: a caller or a handler may deal with the failure at any moment, and the redrive could not stop that.
	Undecided
	Handled
	// Obsolete: the task is itself a failure handler, which the redrive of its own task withdraws.
	Obsolete
)

// Concerns reports whether a task can have another verdict than Unhandled.
func Concerns(t *rows.StoredTask) bool {
	return t.Constraints.Has(rows.FlagHandled | rows.FlagGathered | rows.FlagIsHandler)
}

// Case is what has to be looked up for the verdict on a dead task or a dead letter.
type Case struct {
	Handler *rows.HandlerLink
	// Unlinked says that a handler was added without a link, below feature.HandledFailures. It has to be taken to have run.
	Unlinked bool
	ID       routing.TaskID
	Caller   *rows.Caller // of a gathered child
}

// CaseOf returns the case of a task.
func CaseOf(f *rows.Found) Case {
	c := Case{ID: f.ID, Handler: f.HandlerLink()}
	c.Unlinked = c.Handler == nil && f.Constraints.Has(rows.FlagHandled)
	if f.Constraints.Has(rows.FlagGathered) {
		c.Caller = f.Constraints.GetCaller()
	}
	return c
}

// Verdict returns what the state of a handler means for its task. How a handler has ended is soon forgotten, so any end counts.
func (s State) Verdict() Verdict {
	switch s {
	case Unstarted:
		return Unhandled
	case Unsent, Moving, Unknown:
		return Undecided
	default:
		return Handled
	}
}

// ByCaller judges a gathered child by the rows of its caller's partition. If the caller has died before it could go on, the child
// shares its verdict, and next is its case.
func (c *Case) ByCaller(v rows.View, uid uint64) (_ Verdict, next *Case, _ error) {
	caller, ok, err := rows.FindTask(v, uid, c.Caller.ID)
	if err != nil || !ok || caller.Gone || caller.Seq != c.Caller.Seq {
		return Handled, nil, err
	}
	gather, err := c.openGather(v, uid)
	switch {
	case err != nil || gather == nil:
		return Handled, nil, err
	case caller.State == rows.StoredDead:
		return Unhandled, new(CaseOf(&caller)), nil
	case caller.Held.Reasons&rows.HeldByHandler != 0:
		return Undecided, nil, nil
	case gather.State == rows.StepRetrying || caller.Held.Reasons&rows.HeldToRewind != 0:
		return Unhandled, nil, nil // The caller was redriven, and is about to redrive the child.
	}
	// Even a gather that still waits counts the child as failed, and ends with the last of the others.
	return Undecided, nil, nil
}

// openGather returns the gather of a child, or nil if its caller has gone on without it.
func (c *Case) openGather(v rows.View, uid uint64) (*rows.Step, error) {
	child := &rows.Step{Seq: c.Caller.Seq, Number: c.Caller.Number}
	if ok, err := rows.Get(v, uid, child); err != nil || !ok || child.Task.ID != c.ID {
		return nil, err
	}
	gather := &rows.Step{Seq: child.Seq, Number: child.Gather}
	if ok, err := rows.Get(v, uid, gather); err != nil || !ok || gather.State == rows.StepCompleted || gather.State == rows.StepAbandoned {
		return nil, err
	}
	head := &rows.Journal{Seq: child.Seq}
	if _, err := rows.Get(v, uid, head); err != nil || (gather.State == rows.StepFailed && gather.Advances < head.Advances) {
		return nil, err
	}
	return gather, nil
}

// ForChild returns what the verdict on a dead caller means for its child. If the caller has a handler, only its own redrive
// can withdraw that, and it brings the child along.
func (c *Case) ForChild(own Verdict) Verdict {
	if c.Handler != nil {
		return max(own, Undecided)
	}
	return own
}

// IsObsolete reports whether the failed task of a handler is in a partition, and has been redriven or is selected for that.
func IsObsolete(v rows.View, uid uint64, handler, failed routing.TaskID, selects func(*rows.Found) bool) (bool, error) {
	f, ok, err := rows.FindTask(v, uid, failed)
	switch {
	case err != nil || !ok:
		return false, err
	case f.Gone:
		return f.Ended == rows.EndingMoved && f.Departure == nil, nil
	}
	if link := f.HandlerLink(); link != nil && link.ID == handler {
		err = f.ReadErrorType(v, uid)
		return err == nil && selects(&f), err
	}
	return rows.Get(v, uid, &rows.Withdrawal{Seq: f.Seq, Handler: rows.HandlerLink{ID: handler}})
}

// Skips reports whether a redrive leaves a task with this verdict alone.
func (v Verdict) Skips(skipHandled bool) bool {
	return v == Obsolete || (skipHandled && v != Unhandled)
}

// Counts reports whether a redrive counts the task as handled, be it among those that it skips or those that it takes.
func (v Verdict) Counts(skipHandled bool) bool {
	return v == Handled || (skipHandled && v == Undecided)
}
