package forecast

import (
	"math"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Wait is the step at which a task is suspended.
type Wait struct {
	// Handler is set for a task that waits for its failure handler instead.
	Handler *Handler
	// Cause is Sleep, Signal or Children, or with a Handler, Dependency.
	Cause   Cause
	Step    string
	Signals []string
	// Retry says that a Sleep is the backoff of a step, and Message that a Signal is a message.
	Retry, Message bool
	// Others is the number of further waits, with later deadlines.
	Others int64
	// Left is the number of seconds after which it ends at the latest.
	Left float64
	// Open of its Total children have not ended. Children has the scenes of some of those.
	Open, Total int
	Children    []*Scene
}

const (
	// sampledHeld limits the held tasks that are read to count the suspended ones.
	sampledHeld = 2000
	// suggestedSignals limits the signals of a wait that get a remedy.
	suggestedSignals = 3
)

// countSuspended takes the suspended tasks out of the waiting ones. A partition counts them only together with its dependents.
func (r *reader) countSuspended() error {
	all := r.Meta.Dependents()
	if all == 0 || r.Meta.FirstJournalTimer == 0 { // Each has a journal timer.
		return nil
	}
	var read, aside, suspended int64
	err := rows.ScanHeldRows(r.View, r.Meta.UID, func(_ uint64, reasons rows.HoldReasons) bool {
		h := rows.Held{Reasons: reasons}
		read++
		if h.Aside() {
			aside++
		}
		if h.Suspended() {
			suspended++
		}
		return read < sampledHeld && aside < all
	})
	s := &r.survey
	s.Suspended = int64(math.Round(float64(all) * float64(suspended) / float64(max(aside, 1))))
	s.Sampled = aside < all
	s.Waiting -= s.Suspended
	return err
}

// resumption returns when the wait of a suspended task ends.
func (w *world) resumption() Estimate {
	wait := w.Wait
	switch {
	case wait == nil || w.without.has(wait.Cause):
		return Estimate{}
	case wait.Handler != nil:
		return w.handlerEnd(wait.Handler)
	case wait.Cause == Sleep:
		return Estimate{Wait: wait.Left}
	case wait.Cause == Signal:
		return unknown
	}
	e := Estimate{AtLeast: wait.Open != len(wait.Children)}
	for _, child := range wait.Children {
		end := w.endOf(child)
		if end.Never == Expires {
			end = Estimate{Wait: *child.task.Expires}
		}
		if end.Never != NoCause || end.Wait >= wait.Left {
			return Estimate{Wait: wait.Left}
		}
		e.Wait = max(e.Wait, end.Wait)
		e.AtLeast = e.AtLeast || end.AtLeast
	}
	return e
}

// explainWait fills in the reason of a suspended task.
func (sc *Scene) explainWait(r *Reason) {
	if sc.explainHandler(r) {
		return
	}
	wait := sc.Wait
	f := finding.Finding{Name: wait.Step, Time: Duration(wait.Left), Signals: wait.Signals, Tasks: int64(wait.Open), Total: wait.Total}
	// These remedies always end the wait, even if something else then holds the task.
	resumed := sc.estimate(change{without: causeSet(0).with(wait.Cause)})
	suggest := func(action finding.Action, signal string) {
		r.Remedies = append(r.Remedies, Remedy{finding.Remedy{Action: action, Queue: sc.Queue, Task: sc.task.ID, Signal: signal}, resumed})
	}
	if wait.Others > 0 {
		defer r.report(finding.Finding{Cause: finding.OtherWaits, Tasks: wait.Others})
	}
	switch {
	case wait.Retry:
		f.Cause = finding.StepRetrying
		suggest(finding.Wake, "")
	case wait.Message:
		f.Cause = finding.AwaitsMessage
		for _, name := range wait.Signals[:min(len(wait.Signals), suggestedSignals)] {
			suggest(finding.SendMessage, name)
		}
	case wait.Cause == Sleep:
		f.Cause = finding.Sleeping
		suggest(finding.Wake, "")
	case wait.Cause == Signal:
		f.Cause = finding.AwaitsSignal
		for _, name := range wait.Signals[:min(len(wait.Signals), suggestedSignals)] {
			suggest(finding.SendSignal, name)
		}
	default:
		f.Cause = finding.AwaitsChildren
		if last, _ := lastToEnd(wait.Children); last != nil {
			sc.name(r, f, Parent{last.Queue, last.task.ID})
			last.addObstacle(r)
			return
		}
	}
	r.report(f)
}
