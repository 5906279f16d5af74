package forecast

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// This file covers what the simulation leaves out: waits for tasks outside it, wasted attempts, and tasks that keep joining
// the lines of keys.

// Trouble describes attempts that fail, hang or are released.
type Trouble struct {
	Finding finding.Finding
	// Standstill is set if no attempt succeeds, and Mute if the workers hang or have died.
	Standstill, Mute bool
}

// endOf returns when the task of another scene will be completed.
func (w *world) endOf(other *Scene) Estimate {
	// Changes of the queue help the other tasks in it too, but changes of the task do not.
	var shared change
	if other.Queue == w.Queue {
		shared = change{WhatIf: w.WhatIf, without: w.without & causeSet(0).with(Paused, Limit, RateLimit, Concurrency, WorkersBusy)}
	}
	return other.end(shared)
}

// turn returns when the earlier tasks of a group will have ended, as far as their own waits decide that.
func (w *world) turn(l *Line) Estimate {
	e := Estimate{AtLeast: l.Cut || l.Unsure || l.HeadState == HeadHeld && w.Head == nil}
	if w.Head != nil {
		end := w.endOf(w.Head)
		if end.Never == NoWorkerOfKind {
			return end
		} else if end.Never != NoCause {
			return Estimate{Never: Dependency}
		}
		e.Wait, e.AtLeast = end.Wait+float64(l.Before-1)*w.runTime, e.AtLeast || end.AtLeast
	}
	for i, d := range l.Delayed {
		if end := d.In + float64(d.Tasks)*w.runTime; (i > 0 || !w.memberDue) && end > e.Wait {
			e.Wait, e.AtLeast = end, e.AtLeast || w.guessed
		}
	}
	return e
}

// blameTrouble adds Failures to the causes of a wait. It replaces WorkersBusy, which is only a symptom.
func (sc *Scene) blameTrouble(causes []Cause) []Cause {
	if sc.Trouble == nil {
		return causes
	}
	at := slices.IndexFunc(causes, func(c Cause) bool { return c == WorkersBusy || c == Backlog })
	if at < 0 || len(sc.under(change{}).blocks()) > 0 {
		at = len(causes)
	}
	return slices.DeleteFunc(slices.Insert(causes, at, Failures), func(c Cause) bool { return c == WorkersBusy })
}

// withTrouble corrects an outcome that assumed every attempt succeeds.
func (sc *Scene) withTrouble(o Outcome) Outcome {
	// A pause or a limit of 0 comes first, and a queue without work has caught up.
	if sc.Trouble == nil || o.CaughtUp.Never != NoCause && o.CaughtUp.Never != Backlog || sc.waiting+sc.leased+sc.addRate == 0 {
		return o
	}
	if sc.Trouble.Standstill {
		return Outcome{Estimate{AtLeast: true}, Failures, o.Workers}
	}
	o.CaughtUp.AtLeast = o.CaughtUp.Never == NoCause
	if slices.Contains([]Cause{NoCause, WorkersBusy, Backlog, Time}, o.LimitedBy) {
		o.LimitedBy = Failures
	}
	return o
}

// withLines corrects an outcome for the tasks that keep arriving for keys that are behind.
func (sc *Scene) withLines(o Outcome, whatIf WhatIf) Outcome {
	var arrivals, lined, slots float64
	complete := true
	for n, s := range sc.surveys {
		scale := sc.standsFor(n)
		var joining float64
		for i := range s.Streams {
			joining += s.Streams[i].HeldArrivals * scale
		}
		arrivals, lined, slots = arrivals+joining, lined+s.Lined*scale, slots+s.LineSlots*scale
		complete = complete && (joining == 0 || s.LineSlots > 0)
	}
	// Short lines come and go in a queue that keeps up, and then as many tasks leave them as join.
	const long = 5
	w := sc.under(change{WhatIf: whatIf})
	switch {
	case arrivals == 0:
	case sc.Growing && complete && lined >= long*slots && arrivals >= slots/w.runTime && slots <= w.places:
		o.CaughtUp, o.LimitedBy = Estimate{Never: Backlog}, KeyConcurrency
	case sc.Growing && arrivals+sc.addRate >= min(w.places/w.runTime, w.rate):
		o.CaughtUp = Estimate{Never: Backlog}
	case o.CaughtUp.Wait*arrivals > max(noticeable*sc.waiting, 1):
		o.CaughtUp.AtLeast = true
	}
	return o
}
